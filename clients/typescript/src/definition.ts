// Typed job definitions, which producers and workers share.

import { runStatement, withDriver } from "./drivers.js";
import { insertEvent, insertJob, JOB_OPTIONS, type JobOptions, UNIQUE_JOB_TYPE } from "./event.js";
import type { AsyncConnection, Connection, SqliteDatabase } from "./executor.js";
import { andThen, isPromise, type MaybePromise } from "./maybe-promise.js";
import { asReceived } from "./payload.js";
import { checkSchema, parseWith, type StandardSchema } from "./standard-schema.js";
import * as validate from "./validate.js";

export interface DefinitionOptions {
  queue: string;
  /** The name under which the jobs are stored. Keep it for as long as such jobs exist. */
  type: string;
  /** Overrides the queue's retry limit. */
  maxRetries?: number | undefined;
  /** In queues with `ordering = "none"`, a priority above 0 goes first. */
  priority?: number | undefined;
  /** The seconds after which a job is cancelled and its attempt fails. Overrides the worker's timeout. */
  timeout?: number | undefined;
}

export interface EnqueueOptions extends JobOptions {
  /** Jobs with the same ordering key, such as `["Account", 7]`, run one at a time and in order. */
  key?: readonly [aggregateType: string, aggregateId: validate.Id] | undefined;
}

/** A type of job. Producers pass an `Input`, and the handler receives the `Payload` that the schema makes of it. */
export interface JobDefinition<Input = unknown, Payload = Input> extends Readonly<DefinitionOptions> {
  /** Validates a stored payload, and returns the schema's output. */
  readonly parse: (payload: unknown) => MaybePromise<Payload>;
  readonly enqueue: {
    /**
     * Validates the payload and inserts a job in the transaction of `conn`, without committing.
     *
     * @returns The job's id, or `null` if a job with the same queue and `idempotencyKey` exists.
     */
    (conn: AsyncConnection, payload: Input, options?: EnqueueOptions): Promise<string | null>;
    /** Inserts a job synchronously, so that you can call it inside `database.transaction`. */
    (conn: SqliteDatabase, payload: Input, options?: EnqueueOptions): string | null;
  };
}

const MAX_TIMEOUT = 24 * validate.DAY;

/** Defines a job whose payload is checked by a Standard Schema validator, such as one of Zod, Valibot or ArkType. */
export function defineJob<Input, Payload>(
  options: DefinitionOptions & { schema: StandardSchema<Input, Payload> },
): JobDefinition<Input, Payload>;
/** Defines a job whose payload is checked only by the compiler. */
export function defineJob<Payload = unknown>(options: DefinitionOptions): JobDefinition<Payload>;
export function defineJob(options: DefinitionOptions & { schema?: StandardSchema }): JobDefinition {
  validate.options(options, ["queue", "type", "schema", "maxRetries", "priority", "timeout"]);
  const { schema, maxRetries, priority, timeout } = options;
  const queue = validate.text("queue", options.queue, 128);
  const type = validate.text("type", options.type, 255);
  if (schema !== undefined) checkSchema(schema);
  if (maxRetries !== undefined) validate.maxRetries(maxRetries);
  if (priority !== undefined) validate.priority(priority);
  if (timeout !== undefined) validate.seconds("timeout", timeout, 0.001, MAX_TIMEOUT);

  const parse = (payload: unknown) => (schema ? parseWith(schema, payload) : payload);

  const insert = (payload: unknown, overrides: EnqueueOptions) => {
    validate.options(overrides, [...JOB_OPTIONS, "key"]);
    const { key, uniqueKey, ...rest } = overrides;
    const merged = { ...rest, maxRetries: rest.maxRetries ?? maxRetries, priority: rest.priority ?? priority };
    if (key === undefined) return insertJob(queue, type, payload, { ...merged, uniqueKey });
    if (uniqueKey != null) throw new TypeError("uniqueKey: cannot be combined with key; pass only one of them");
    return insertEvent(...checkKey(key), payload, { ...merged, queue, eventType: type });
  };

  const enqueue = (conn: Connection, payload: unknown, overrides: EnqueueOptions = {}) =>
    withDriver(conn, (driver) => {
      const statement = insert(payload, overrides);
      // The worker validates the stored form, in which a Date has become a string, so check that form here too.
      const parsed = schema && parseWith(schema, asReceived(payload));
      if (driver.isSynchronous && isPromise(parsed)) {
        parsed.catch(() => undefined);
        throw new TypeError("schema: is async, so it would end after a better-sqlite3 transaction; use a synchronous one");
      }
      return andThen(parsed, () => runStatement(driver, statement));
    });

  return Object.freeze({ queue, type, maxRetries, priority, timeout, parse, enqueue }) as JobDefinition;
}

function checkKey(key: unknown): [string, string] {
  if (!Array.isArray(key) || key.length !== 2) throw new TypeError('key: must be a type and an id, as in ["Order", 7]');
  const aggregateType = validate.text("key[0]", key[0], 255);
  if (aggregateType === "outbox-job") throw new RangeError("key[0]: outbox-job is reserved for jobs without a key");
  if (aggregateType === UNIQUE_JOB_TYPE) {
    throw new RangeError(`key[0]: ${UNIQUE_JOB_TYPE} is reserved; use another type, or pass uniqueKey`);
  }
  return [aggregateType, validate.id("key[1]", key[1])];
}
