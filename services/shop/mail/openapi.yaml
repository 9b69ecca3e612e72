openapi: 3.1.0
info:
  title: Mail server for tests and demos
  version: 0.1.0
  description: >-
    It notes mails in an outbox, and delivers nothing.
    Logins, problem documents and the common operations are those of ../gateway/openapi.yaml.
  license: {name: Apache-2.0, identifier: Apache-2.0}
paths:
  /v1/mails:
    post:
      operationId: sendMail
      summary: Send a mail, at most once per key.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [key, to]
              properties:
                key: {type: string}
                to: {type: string}
                subject: {type: string}
      responses: {'200': {description: the mail is sent}, default: {description: a problem document}}
    get:
      operationId: listMails
      summary: The newest mails, without their recipients.
      parameters:
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
      responses: {'200': {description: the mails}, default: {description: a problem document}}
  /v1/mode:
    put:
      operationId: setMode
      summary: Choose how the server fails.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [mode]
              properties:
                mode: {type: string, enum: [flaky, ok, down]}
      responses: {'200': {description: the new mode}, default: {description: a problem document}}
