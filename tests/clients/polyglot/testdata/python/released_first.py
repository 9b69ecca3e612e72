from stela import Client, Event


def withdraw(history):
    if sum(event.data["amount"] for event in history) < 30:
        raise ValueError("no funds")
    return [Event("moved", {"amount": -30})]


with Client(["127.0.0.1:9644"], source="/bank") as client:
    ledger = client.topic("ledger")
    ledger.create()

    account = ledger.stream("ada")
    account.append("none", [Event("moved", {"amount": 100}, id="opening")])

    # However often you run this, and wherever, the withdrawal happens once.
    account.handle("withdrawal-1", withdraw)

    for event in account.read():
        print(event.version, event.data["amount"])
