export interface ClientOptions {
  /** The HTTP addresses of the nodes, as host:port or as URLs. Default: the local node. */
  nodes?: string | string[];
  /** Names this program in its events. */
  source?: string;
  /** For how many milliseconds a call tries the nodes. Default: 30,000. */
  timeout?: number;
  /** The contents of PEM files. Stela's client.pem is both the cert and the key. */
  tls?: { ca?: string | Buffer; cert?: string | Buffer; key?: string | Buffer };
  user?: string;
  password?: string;
  /** An OpenID token, or a function that is asked for one before each request. If it throws, the call retries until its timeout. */
  token?: string | (() => string | Promise<string>);
  /** Gets the problems that subscriptions and workers outlast. Default: console.warn. */
  warn?: (message: string) => void;
  /** How many calls are in flight at once. The others wait for their turn. Default: 32. */
  connections?: number;
  /** How many bytes of streams `handle` remembers, or 0 for none. Default: 32 MiB. */
  cacheBytes?: number;
}
