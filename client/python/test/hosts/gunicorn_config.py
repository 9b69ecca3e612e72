import os

bind, pythonpath = "127.0.0.1:" + os.environ["PORT"], "test/hosts"
workers, threads, timeout, control_socket_disable = 4, 8, 120, True
