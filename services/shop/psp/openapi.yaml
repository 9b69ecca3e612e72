openapi: 3.1.0
info:
  title: Payment provider for tests and demos
  version: 0.1.0
  description: >-
    It keeps a ledger, and moves no money.
    Logins, problem documents and the common operations are those of ../gateway/openapi.yaml.
  license: {name: Apache-2.0, identifier: Apache-2.0}
paths:
  /v1/charges:
    post:
      operationId: charge
      summary: Charge an amount, at most once per key.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [key, currency]
              properties:
                key: {type: string}
                amountMinor: {type: integer, minimum: 0}
                currency: {type: string}
                method: {type: string}
      responses: {'200': {description: the ledger's entry}, '202': {description: the charge is pending}, default: {description: a problem document}}
  /v1/voids:
    post:
      operationId: void
      summary: Refund the charge of a key, or prevent it.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [key]
              properties:
                key: {type: string}
      responses: {'200': {description: the ledger's entry}, default: {description: a problem document}}
  /v1/ledger:
    get:
      operationId: readLedger
      summary: Entries ordered by key, with the totals of all.
      parameters:
        - {name: after, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1}}
        - {name: totals, in: query, schema: {type: boolean, default: true}}
      responses: {'200': {description: a page of entries}, default: {description: a problem document}}
  /v1/mode:
    put:
      operationId: setMode
      summary: Choose whether new charges are declined.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [mode]
              properties:
                mode: {type: string, enum: [ok, decline]}
      responses: {'200': {description: the new mode}, default: {description: a problem document}}
