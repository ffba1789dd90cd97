// A CommonJS file gets the declarations of the CommonJS build.

import { defineJob, type Executor } from "outbox-client";
import { fromKnex } from "outbox-client/knex";
import { enqueued } from "outbox-client/testing";

declare const conn: Executor;

const welcome = defineJob<{ to: string }>({ queue: "mail", type: "welcome" });
welcome.enqueue(conn, { to: "a@example.org" });
// @ts-expect-error The payload has the wrong type.
welcome.enqueue(conn, { to: 1 });
// @ts-expect-error This is not a Knex transaction.
enqueued(fromKnex(conn));
