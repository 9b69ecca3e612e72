openapi: 3.1.0
info:
  title: Order services
  version: 0.1.0
  description: >-
    The shop's front door, and the operations that every service serves at its own port.
    Every refusal is a problem document (RFC 9457).

    Services that log in at the log let their clients do what its ACLs allow. Any operation but /healthz and
    /readyz is then answered with 401 to those who have not logged in, and with 403 to those who may not do it.
    /ops/aside and /ops/parked show a record's key, type, preview and reason only to callers who may read its topic.

    Any operation is answered with 403 if its Origin header names another site. A loopback listener that requires
    no login does the same for a Host other than localhost or an IP address. shop up --allowed-hosts accepts
    further names in both headers.
  license: {name: Apache-2.0, identifier: Apache-2.0}
servers: [{url: 'http://127.0.0.1:8088'}]
security: [{password: []}, {token: []}, {certificate: []}, {}]
tags:
  - {name: shop, description: served by the gateway}
  - {name: operations, description: served by every service at its own port}
paths:
  /v1/orders:
    post:
      tags: [shop]
      operationId: submitOrder
      summary: Place an order. Answered when the log has committed it, not when services ran.
      parameters:
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {name: Prefer, in: header, schema: {type: string}, example: wait=2, description: 'RFC 7240: hold the answer for up to so many seconds, until the order has come to an end or to the status of until'}
        - {name: until, in: query, schema: {$ref: '#/components/schemas/OrderStatus'}}
        - {name: traceparent, in: header, schema: {type: string}, description: W3C trace context; handed on in every event that follows}
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/NewOrder'}}}}
      responses:
        '201': {description: waited and reached the status, headers: {Consistency-Token: {$ref: '#/components/headers/Token'}, Location: {schema: {type: string}}}, content: {application/json: {schema: {$ref: '#/components/schemas/Order'}}}}
        '202': {description: accepted and durable, headers: {Consistency-Token: {$ref: '#/components/headers/Token'}, Location: {schema: {type: string}}}, content: {application/json: {schema: {$ref: '#/components/schemas/Accepted'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '422': {$ref: '#/components/responses/Problem'}
        '429': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/NotConfirmed'}
    get:
      tags: [shop]
      operationId: listOrders
      summary: Orders, newest first.
      parameters:
        - {name: customerId, in: query, schema: {type: string}}
        - {name: status, in: query, schema: {$ref: '#/components/schemas/OrderStatus'}}
        - {name: cursor, in: query, schema: {type: string}, description: next of the page before}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 500, default: 50}}
      responses:
        '200': {description: a page, content: {application/json: {schema: {type: object, required: [orders], properties: {orders: {type: array, items: {$ref: '#/components/schemas/Order'}}, next: {type: string}}}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /v1/orders/{id}:
    parameters: [{$ref: '#/components/parameters/OrderId'}, {$ref: '#/components/parameters/Outside'}]
    get:
      tags: [shop]
      operationId: getOrder
      summary: An order, as it is or as it was.
      parameters:
        - {name: Consistency-Token, in: header, schema: {type: string}, description: answer only from a view at least this fresh}
        - {name: wait, in: query, schema: {type: integer, minimum: 0, maximum: 30, default: 2}, description: seconds to wait for the token and for until}
        - {name: until, in: query, schema: {$ref: '#/components/schemas/OrderStatus'}, description: wait for this status or a final one; what there is when the time is over is answered}
        - {name: at, in: query, schema: {type: string, format: date-time}, description: as it was at this time}
        - {name: version, in: query, schema: {type: integer, minimum: 0}, description: as it was with this version of its stream in order-events}
        - {name: count, in: query, schema: {type: string, enum: [events]}, description: 'version counts only the events, from 0, and not the records of the payment timeout'}
      responses:
        '200': {description: the order, headers: {ETag: {schema: {type: string}}}, content: {application/json: {schema: {$ref: '#/components/schemas/Order'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /v1/orders/{id}/events:
    parameters: [{$ref: '#/components/parameters/OrderId'}, {$ref: '#/components/parameters/Outside'}]
    get:
      tags: [shop]
      operationId: getOrderHistory
      summary: All events of an order, over all topics, causes before effects, read from the log by key.
      responses:
        '200': {description: events, headers: {Warning: {schema: {type: string}, description: says that events of the warehouse are missing}}, content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/HistoryEvent'}}}}}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /v1/orders/{id}/cancel:
    parameters: [{$ref: '#/components/parameters/OrderId'}]
    post:
      tags: [shop]
      operationId: cancelOrder
      summary: Cancel an order and refund it, unless its parcel leaves first. A shipped, rejected or declined order gets 409.
      requestBody: {content: {application/json: {schema: {type: object, properties: {reason: {type: string, maxLength: 256, default: customer_request}}}}}}
      responses:
        '200': {description: already cancelled, content: {application/json: {schema: {$ref: '#/components/schemas/Cancellation'}}}}
        '202': {description: the request is in the log, headers: {Consistency-Token: {$ref: '#/components/headers/Token'}}, content: {application/json: {schema: {$ref: '#/components/schemas/Cancellation'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '410': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/NotConfirmed'}
  /v1/stock:
    get:
      tags: [shop]
      operationId: listStock
      responses: {'200': {description: all articles, content: {application/json: {schema: {type: object, properties: {stock: {type: array, items: {$ref: '#/components/schemas/Stock'}}}}}}}, '503': {$ref: '#/components/responses/Problem'}}
  /v1/stock/{sku}:
    parameters: [{$ref: '#/components/parameters/Sku'}]
    get:
      tags: [shop]
      operationId: getStock
      responses:
        '200': {description: stock of one article, content: {application/json: {schema: {$ref: '#/components/schemas/Stock'}}}}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /v1/stock/{sku}/receive:
    parameters: [{$ref: '#/components/parameters/Sku'}]
    post:
      tags: [shop]
      operationId: receiveStock
      summary: Goods came in. The same Idempotency-Key counts once.
      parameters: [{$ref: '#/components/parameters/IdempotencyKey'}]
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [quantity], properties: {quantity: {type: integer, minimum: 1}, warehouse: {type: string, default: wh-1}}}}}}
      responses:
        '202': {description: in the log and in the state, headers: {Consistency-Token: {$ref: '#/components/headers/Token'}}, content: {application/json: {schema: {$ref: '#/components/schemas/Received'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '422': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /v1/stock/{sku}/adjust:
    parameters: [{$ref: '#/components/parameters/Sku'}]
    post:
      tags: [shop]
      operationId: adjustStock
      summary: Correct the available stock, but not below zero. The same Idempotency-Key counts once.
      parameters: [{$ref: '#/components/parameters/IdempotencyKey'}]
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [delta, reason], properties: {delta: {type: integer}, reason: {type: string}, warehouse: {type: string, default: wh-1}}}}}}
      responses:
        '202': {description: in the log and in the state, headers: {Consistency-Token: {$ref: '#/components/headers/Token'}}, content: {application/json: {schema: {$ref: '#/components/schemas/Adjusted'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '422': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /v1/status:
    get:
      tags: [shop]
      operationId: systemStatus
      summary: How the log and each service are, and how far behind.
      responses: {'200': {description: ok or degraded, content: {application/json: {schema: {$ref: '#/components/schemas/Status'}}}}}
  /v1/services/{name}/rebuild:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}, example: payment}
      - {name: address, in: query, schema: {type: string}, description: 'the instance, as /v1/status has it; needed if there are several'}
    post:
      tags: [shop]
      operationId: rebuildService
      summary: Rebuild a service's state from the log, and switch to it if it equals the live one.
      responses:
        '202': {description: started, content: {application/json: {schema: {$ref: '#/components/schemas/Rebuild'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
    get:
      tags: [shop]
      operationId: serviceRebuild
      responses:
        '200': {description: progress or result, content: {application/json: {schema: {$ref: '#/components/schemas/Rebuild'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '404': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /:
    get: {tags: [shop], operationId: page, responses: {'200': {description: the shop's page, content: {text/html: {schema: {type: string}}}}}}
  /assets/{file}:
    parameters: [{name: file, in: path, required: true, schema: {type: string}}]
    get: {tags: [shop], operationId: asset, responses: {'200': {description: a script or style sheet of the page}, '404': {$ref: '#/components/responses/Problem'}}}
  /openapi.yaml:
    get: {tags: [shop], operationId: contract, responses: {'200': {description: this document, content: {application/yaml: {schema: {type: string}}}}}}
  /healthz:
    get: {tags: [shop, operations], operationId: healthz, responses: {'200': {description: the process is alive}}}
  /readyz:
    get: {tags: [shop, operations], operationId: readyz, responses: {'200': {description: caught up; the log answers}, '503': {$ref: '#/components/responses/Problem'}}}
  /metrics:
    get: {tags: [shop, operations], operationId: metrics, responses: {'200': {description: Prometheus text, content: {text/plain: {schema: {type: string}}}}}}
  /ops/status:
    get: {tags: [operations], operationId: serviceStatus, responses: {'200': {description: what the service does, content: {application/json: {schema: {$ref: '#/components/schemas/ServiceStatus'}}}}}}
  /ops/aside:
    get: {tags: [operations], operationId: listAside, summary: "Rejected inputs, which no retry could process. They block nothing.", responses: {'200': {description: the first hundred, content: {application/json: {schema: {type: object, properties: {count: {type: integer}, records: {type: array, items: {type: object}}}}}}}}}
  /ops/parked:
    get:
      tags: [operations]
      operationId: listParked
      summary: Events that the service cannot process yet, those that wait behind them, and those that were dropped.
      parameters: [{name: limit, in: query, schema: {type: integer, minimum: 0, maximum: 1000, default: 100}}]
      responses: {'200': {description: parked events, content: {application/json: {schema: {$ref: '#/components/schemas/Parked'}}}}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/parked/replay:
    post: {tags: [operations], operationId: replayParked, summary: Process what can be processed by now., responses: {'200': {description: done, content: {application/json: {schema: {$ref: '#/components/schemas/ParkedChange'}}}}, '503': {$ref: '#/components/responses/Problem'}}}
  /ops/parked/drop:
    post:
      tags: [operations]
      operationId: dropParked
      summary: Skip parked events permanently, and process those that waited behind them.
      requestBody: {required: true, content: {application/json: {schema: {type: object, properties: {key: {type: string}, topic: {type: string}, partition: {type: integer}, offset: {type: integer}, all: {type: boolean, description: needed when nothing else is named}}}}}}
      responses: {'200': {description: done, content: {application/json: {schema: {$ref: '#/components/schemas/ParkedChange'}}}}, '400': {$ref: '#/components/responses/Problem'}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/calls:
    get:
      tags: [operations]
      operationId: listCalls
      summary: The pending calls of the whole service, by name and stream. Needs Read on its topic.
      parameters:
        - {name: name, in: query, schema: {type: string}}
        - {name: stream, in: query, schema: {type: string}}
        - {name: key, in: query, schema: {type: string}}
        - {name: state, in: query, schema: {type: string, enum: [pending, started, failing, responded, given-up]}}
        - {name: after, in: query, schema: {type: string}, description: the next of the previous page}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
      responses: {'200': {description: a page, content: {application/json: {schema: {$ref: '#/components/schemas/PendingPage'}}}}, '400': {$ref: '#/components/responses/Problem'}, '403': {$ref: '#/components/responses/Problem'}, '404': {$ref: '#/components/responses/Problem'}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/calls/retry:
    post:
      tags: [operations]
      operationId: retryCalls
      summary: Make the next attempt of calls now.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/PendingRequest'}}}}
      responses: {'200': {description: the items of one page as they were, content: {application/json: {schema: {$ref: '#/components/schemas/PendingResult'}}}}, '400': {$ref: '#/components/responses/Problem'}, '403': {$ref: '#/components/responses/Problem'}, '404': {$ref: '#/components/responses/Problem'}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/calls/give-up:
    post:
      tags: [operations]
      operationId: giveUpCalls
      summary: Stop sending calls, and pass them to their handler as failures.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/PendingRequest'}}}}
      responses: {'200': {description: the items of one page as they were, content: {application/json: {schema: {$ref: '#/components/schemas/PendingResult'}}}}, '400': {$ref: '#/components/responses/Problem'}, '403': {$ref: '#/components/responses/Problem'}, '404': {$ref: '#/components/responses/Problem'}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/timers:
    get:
      tags: [operations]
      operationId: listTimers
      summary: The pending timers of the whole service, earliest first. Needs Read on its topic.
      parameters:
        - {name: name, in: query, schema: {type: string}}
        - {name: stream, in: query, schema: {type: string}}
        - {name: key, in: query, schema: {type: string}}
        - {name: state, in: query, schema: {type: string, enum: [pending, scheduled, overdue, failing, waiting]}}
        - {name: after, in: query, schema: {type: string}, description: the next of the previous page}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
      responses: {'200': {description: a page, content: {application/json: {schema: {$ref: '#/components/schemas/PendingPage'}}}}, '400': {$ref: '#/components/responses/Problem'}, '403': {$ref: '#/components/responses/Problem'}, '404': {$ref: '#/components/responses/Problem'}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/timers/cancel:
    post:
      tags: [operations]
      operationId: cancelTimers
      summary: Keep timers from firing.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/PendingRequest'}}}}
      responses: {'200': {description: the items of one page as they were, content: {application/json: {schema: {$ref: '#/components/schemas/PendingResult'}}}}, '400': {$ref: '#/components/responses/Problem'}, '403': {$ref: '#/components/responses/Problem'}, '404': {$ref: '#/components/responses/Problem'}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/timers/move:
    post:
      tags: [operations]
      operationId: moveTimers
      summary: Let timers fire at another time. Their handlers get the same InputTime.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/PendingRequest'}}}}
      responses: {'200': {description: the items of one page as they were, content: {application/json: {schema: {$ref: '#/components/schemas/PendingResult'}}}}, '400': {$ref: '#/components/responses/Problem'}, '403': {$ref: '#/components/responses/Problem'}, '404': {$ref: '#/components/responses/Problem'}, '409': {$ref: '#/components/responses/Problem'}, '503': {$ref: '#/components/responses/Problem'}}
  /ops/state/digest:
    get:
      tags: [operations]
      operationId: digest
      summary: SHA-256 over the state's rows at the cut where it stands.
      parameters: [{name: cut, in: query, schema: {type: string}, example: 'payment-events:3,0,17', description: 'wait for this cut; one that has passed is refused'}]
      responses:
        '200': {description: digest, content: {application/json: {schema: {$ref: '#/components/schemas/Digest'}}}}
        '400': {$ref: '#/components/responses/Problem'}
        '409': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
  /ops/rebuild:
    post:
      tags: [operations]
      operationId: startRebuild
      summary: Fold the state anew from offset 0 beside the live one, up to the same cut, and compare.
      requestBody: {content: {application/json: {schema: {type: object, properties: {switch: {type: string, enum: [manual, when-equal], default: manual}}}}}}
      responses:
        '202': {description: started, content: {application/json: {schema: {$ref: '#/components/schemas/Rebuild'}}}}
        '409': {$ref: '#/components/responses/Problem'}
        '503': {$ref: '#/components/responses/Problem'}
    get: {tags: [operations], operationId: rebuildProgress, responses: {'200': {description: progress or result, content: {application/json: {schema: {$ref: '#/components/schemas/Rebuild'}}}}}}
components:
  securitySchemes:
    password: {type: http, scheme: basic}
    token: {type: http, scheme: bearer}
    certificate: {type: mutualTLS}
  parameters:
    OrderId: {name: id, in: path, required: true, schema: {type: string, pattern: '^[A-Za-z0-9._-]{1,64}$'}}
    Outside: {name: outside, in: query, schema: {type: boolean}, description: "if a Kafka client's order took the id of a submission, select that order"}
    Sku: {name: sku, in: path, required: true, schema: {type: string, minLength: 1, maxLength: 64}}
    IdempotencyKey: {name: Idempotency-Key, in: header, schema: {type: string, maxLength: 128}, description: new for every request and the same when it is repeated; an order that names its orderId may do without}
  headers:
    Token: {schema: {type: string}, description: opaque; brought back with a read it asks for a view at least this fresh}
  responses:
    NotConfirmed:
      description: >-
        The log is unavailable. With the type urn:stela:problem:not-stored, this request had no effect and will have none.
        With urn:stela:problem:outcome-unknown, it may still take effect. In both cases it is safe to send it again.
      headers: {Retry-After: {schema: {type: integer}}}
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
    Problem: {description: refused, headers: {Retry-After: {schema: {type: integer}}}, content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}}
  schemas:
    OrderStatus: {type: string, enum: [SUBMITTED, REJECTED, PLACED, AWAITING_PAYMENT, DECLINED, PAID, CONFIRMED, SHIPPED, CANCELLING, CANCELLED, REFUNDED]}
    Money: {type: object, required: [minor, currency], properties: {minor: {type: integer, description: 'in the smallest coin: 12900 is 129.00 EUR'}, currency: {type: string, pattern: '^[A-Z]{3}$'}}}
    Line: {type: object, required: [sku, quantity], properties: {sku: {type: string}, quantity: {type: integer, minimum: 1, maximum: 1000}, unitPrice: {$ref: '#/components/schemas/Money'}}}
    NewOrder:
      type: object
      required: [customerId, lines]
      properties:
        orderId: {type: string, description: 'default: one that follows from customerId and Idempotency-Key'}
        customerId: {type: string, minLength: 1, maxLength: 128}
        lines: {type: array, minItems: 1, maxItems: 100, items: {$ref: '#/components/schemas/Line'}}
        shipTo: {type: object, description: stored encrypted with the customer's key}
        paymentMethod: {type: string, maxLength: 64}
        currency: {type: string, default: EUR}
    Accepted: {type: object, required: [orderId, status], properties: {orderId: {type: string}, status: {$ref: '#/components/schemas/OrderStatus'}, degraded: {type: boolean}, links: {type: object}}}
    Order:
      type: object
      required: [orderId, status, version]
      properties:
        orderId: {type: string}
        customerId: {type: string}
        status: {$ref: '#/components/schemas/OrderStatus'}
        degraded: {type: boolean, description: its next step takes unusually long}
        version: {type: integer, description: of its stream in order-events; -1 before the first event}
        total: {$ref: '#/components/schemas/Money'}
        lines: {type: array, items: {$ref: '#/components/schemas/Line'}}
        submittedAt: {type: string, format: date-time}
        updatedAt: {type: string, format: date-time}
        reason: {type: string}
        hasAddress: {type: boolean}
        shipTo: {type: object, description: 'the address, {"$forgotten":true} or {"$unavailable":true}; absent in lists and without Read on order-keys'}
        payment:
          type: object
          properties:
            captured: {$ref: '#/components/schemas/Money', description: 'what the provider has charged, in any status'}
            refunded: {$ref: '#/components/schemas/Money'}
            refundPending: {type: boolean, description: 'the provider has yet to confirm a refund, so a charge may be unknown'}
            declined: {type: string}
            pspRef: {type: string}
        stock: {type: object, properties: {state: {type: string}, warehouse: {type: string}, missing: {type: array, items: {type: object}}}}
        shipment: {type: object, properties: {state: {type: string}, shipmentId: {type: string}, carrier: {type: string}, trackingNo: {type: string}}}
    HistoryEvent:
      type: object
      required: [specversion, id, type, source, topic, sequence]
      properties:
        specversion: {type: string, const: '1.0'}
        id: {type: string}
        type: {type: string}
        source: {type: string}
        subject: {type: string}
        time: {type: string, format: date-time}
        correlationid: {type: string}
        causationid: {type: string, description: "the id of the event that led to it, also through a call or a timer"}
        topic: {type: string}
        sequence: {type: string, description: version in its stream}
        data: {}
    Stock: {type: object, properties: {sku: {type: string}, warehouse: {type: string}, available: {type: integer, minimum: 0}, reserved: {type: integer, minimum: 0}, committed: {type: integer}, version: {type: integer}}}
    Cancellation: {type: object, properties: {orderId: {type: string}, status: {$ref: '#/components/schemas/OrderStatus'}, duplicate: {type: boolean}}}
    Adjusted: {type: object, properties: {sku: {type: string}, delta: {type: integer}, reason: {type: string}, warehouse: {type: string}, reference: {type: string}, duplicate: {type: boolean}}}
    Received: {type: object, properties: {sku: {type: string}, quantity: {type: integer}, warehouse: {type: string}, reference: {type: string}, duplicate: {type: boolean}}}
    Status: {type: object, properties: {status: {type: string, enum: [ok, degraded]}, causes: {type: array, items: {type: string}}, log: {type: string}, cluster: {type: string}, services: {type: array, items: {$ref: '#/components/schemas/ServiceStatus'}}}}
    ServiceStatus: {type: object, properties: {service: {type: string}, state: {type: string}, detail: {type: string}, address: {type: string}, lagEvents: {type: integer}, lagSeconds: {type: number}, folded: {type: integer}, appended: {type: integer}, conflicts: {type: integer}, aside: {type: integer}, parked: {type: integer}, cut: {type: string}, foreign: {type: integer}, foreignDetail: {type: string}}}
    Parked: {type: object, properties: {count: {type: integer}, records: {type: array, items: {type: object, properties: {topic: {type: string}, partition: {type: integer}, offset: {type: integer}, key: {type: string}, type: {type: string}, reason: {type: string}, time: {type: string, format: date-time}}}}, dropped: {type: array, items: {type: object}}}}
    PendingItem:
      type: object
      properties:
        name: {type: string}
        stream: {type: string}
        key: {type: string}
        alias: {type: string, description: the key by which the program knows a timer that its own handler has moved}
        state: {type: string, enum: [started, failing, responded, given-up, scheduled, overdue, waiting]}
        started: {type: string, format: date-time}
        due: {type: string, format: date-time}
        inputTime: {type: string, format: date-time, description: the time that the handler gets if an operator has moved the timer}
        movedTo: {type: string, format: date-time, description: the new due time in the result of a move}
        failingSince: {type: string, format: date-time}
        attempts: {type: integer}
        attemptsAsOf: {type: string, format: date-time, description: 'set if attempts and nextAttempt come from the log, as a lower and an upper bound'}
        nextAttempt: {type: string, format: date-time}
        error: {type: string}
        handlerError: {type: string}
        waitsFor: {type: string}
        skipped: {type: string, description: why an action has left the item as it is}
    PendingPage: {type: object, properties: {items: {type: array, items: {$ref: '#/components/schemas/PendingItem'}}, next: {type: string}}}
    PendingRequest:
      type: object
      properties:
        name: {type: string}
        stream: {type: string}
        key: {type: string}
        state: {type: string}
        all: {type: boolean, description: needed when nothing else is named}
        after: {type: string}
        limit: {type: integer, minimum: 0, description: one request covers at most 1000 items}
        to: {type: string, format: date-time, description: only for a move}
        by: {type: string, description: 'a delay for a move, such as 48h; it counts from to, or else from the later of the due time and now'}
        reason: {type: string, maxLength: 500, description: needed except for a preview}
        operator: {type: string, maxLength: 500, description: recorded if the service has no logins}
        preview: {type: boolean}
    PendingResult: {type: object, properties: {items: {type: array, items: {$ref: '#/components/schemas/PendingItem'}}, next: {type: string}, changed: {type: integer}, failed: {type: integer}, hidden: {type: boolean, description: the caller may not read the topic}}}
    ParkedChange: {type: object, properties: {changed: {type: integer}, left: {type: integer}}}
    Digest: {type: object, properties: {service: {type: string}, algorithm: {type: string, const: sha256}, digest: {type: string}, keys: {type: integer}, cut: {type: string}}}
    Rebuild: {type: object, properties: {state: {type: string, enum: [running, built, verified, mismatch, switched, failed]}, events: {type: integer}, total: {type: integer}, eventsPerSecond: {type: number}, etaSeconds: {type: number}, cut: {type: string}, keys: {type: integer}, digestLive: {type: string}, digestRebuilt: {type: string}, firstDifference: {type: object}, error: {type: string}}}
    Problem: {type: object, properties: {type: {type: string}, title: {type: string}, status: {type: integer}, detail: {type: string}}}
