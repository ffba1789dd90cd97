// Typed job definitions, which producers and workers share.

import { type Driver, runStatement, withDriver } from "./drivers.js";
import { insertEvent, insertJob, insertJobs, JOB_OPTIONS, type JobOptions } from "./event.js";
import { UNIQUE_JOB_TYPE, UNKEYED_JOB_TYPE } from "./event.js";
import type { Connection, DatabaseCall } from "./executor.js";
import { messageOf } from "./log.js";
import { andThen, attempt, type MaybePromise } from "./maybe-promise.js";
import { encodePayload, type JsonForm, type StoredPayload } from "./payload.js";
import { checkSchema, encodeWith, parseWith, requireSync, type StandardSchema } from "./standard-schema.js";
import * as validate from "./validate.js";

export interface DefinitionOptions {
  queue: string;
  /** The name under which the jobs are stored. Keep it for as long as such jobs exist. */
  type: string;
  /** Overrides the queue's retry limit. */
  maxRetries?: number | undefined;
  /** A priority above 0 goes first, for jobs without a key and in queues with `ordering = "none"`. */
  priority?: number | undefined;
  /** The seconds after which a job is cancelled and its attempt fails. Overrides the worker's timeout. */
  timeout?: number | undefined;
}

export interface EnqueueOptions extends JobOptions {
  /** Jobs with the same ordering key, such as `["Account", 7]`, run one at a time and in order. */
  key?: readonly [aggregateType: string, aggregateId: validate.Id] | undefined;
}

type EnqueueManyOptions = Omit<EnqueueOptions, "idempotencyKey" | "uniqueKey">;

/** A type of job. Producers pass an `Input`, and the handler receives the `Payload` that the schema makes of it. */
export interface JobDefinition<Input = unknown, Payload = Input> extends Readonly<DefinitionOptions> {
  /** Validates a stored payload, and returns the schema's output. */
  readonly parse: (payload: unknown) => MaybePromise<Payload>;
  /**
   * Validates the payload and inserts a job in the transaction of `conn`, without committing.
   *
   * @returns The job's id, or `null` if a job with the same queue and `idempotencyKey` exists. On MySQL, the result
   * is always the id, and the relay drops the duplicate.
   */
  readonly enqueue: DatabaseCall<[payload: Input, options?: EnqueueOptions], string | null>;
}

/** What `defineJob` returns. `JobDefinition` gains no members, because applications may implement it, as in a mock. */
export interface DefinedJob<Input = unknown, Payload = Input> extends JobDefinition<Input, Payload> {
  /**
   * Validates all payloads, and then inserts a job for each. The options apply to every job.
   *
   * @returns The jobs' ids, in the order of the payloads.
   */
  readonly enqueueMany: DatabaseCall<[payloads: readonly Input[], options?: EnqueueManyOptions], string[]>;
}

const MAX_TIMEOUT = 24 * validate.DAY;

/** Defines a job whose payload is checked by a Standard Schema validator, such as one of Zod, Valibot or ArkType. */
export function defineJob<Input, Payload>(
  options: DefinitionOptions & { schema: StandardSchema<Input, Payload> },
): DefinedJob<Input, Payload>;
/** Defines a job whose payload is checked only by the compiler. Its handler receives the payload's JSON form. */
export function defineJob<Input = unknown, Payload extends JsonForm<Input> = JsonForm<Input>>(
  options: DefinitionOptions,
): DefinedJob<Input, Payload>;
export function defineJob(options: DefinitionOptions & { schema?: StandardSchema }): DefinedJob {
  validate.options(options, ["queue", "type", "schema", "maxRetries", "priority", "timeout"]);
  const { schema, maxRetries, priority, timeout } = options;
  const queue = validate.text("queue", options.queue, 128);
  const type = validate.text("type", options.type, 255);
  if (schema !== undefined) checkSchema(schema);
  if (maxRetries !== undefined) validate.maxRetries(maxRetries);
  if (priority !== undefined) validate.priority(priority);
  if (timeout !== undefined) validate.seconds("timeout", timeout, 0.001, MAX_TIMEOUT);

  const parse = (payload: unknown) => (schema ? parseWith(schema, payload) : payload);

  const withDefaults = (overrides: EnqueueOptions) => {
    validate.options(overrides, [...JOB_OPTIONS, "key"]);
    return { ...overrides, maxRetries: overrides.maxRetries ?? maxRetries, priority: overrides.priority ?? priority };
  };

  const encode = (driver: Driver, payload: unknown) => {
    if (!schema) return encodePayload(payload);
    return driver.executor ? encodeWith(parse, payload) : requireSync(encodeWith(parse, payload));
  };

  const enqueue = (conn: Connection, payload: unknown, overrides: EnqueueOptions = {}) =>
    withDriver(conn, (driver) => {
      const { key, uniqueKey, ...rest } = withDefaults(overrides);
      if (key !== undefined && uniqueKey != null) {
        throw new TypeError("uniqueKey: cannot be combined with key; pass only one of them");
      }
      const insert = (stored: StoredPayload) =>
        key === undefined
          ? insertJob(queue, type, stored, { ...rest, uniqueKey }, driver.schema)
          : insertEvent(...checkKey(key), stored, { ...rest, queue, eventType: type }, driver.schema);
      return andThen(encode(driver, payload), (stored) => runStatement(driver, insert(stored)));
    });

  const enqueueMany = (conn: Connection, payloads: readonly unknown[], overrides: EnqueueOptions = {}) =>
    withDriver(conn, (driver) => {
      const { key, uniqueKey, ...rest } = withDefaults(overrides);
      if (uniqueKey != null || rest.idempotencyKey != null) {
        const name = uniqueKey == null ? "idempotencyKey" : "uniqueKey";
        throw new TypeError(`${name}: would be the same for every job of enqueueMany; call enqueue for each job instead`);
      }
      if (!Array.isArray(payloads)) throw new TypeError(`payloads: must be an array, not ${validate.typeName(payloads)}`);
      const checkedKey = key === undefined ? key : checkKey(key);
      const stored: StoredPayload[] = [];
      let encoded: unknown;
      for (const [index, payload] of payloads.entries()) {
        encoded = andThen(encoded, () => andThen(atIndex(index, () => encode(driver, payload)), (one) => stored.push(one)));
      }
      return andThen(encoded, () => {
        const statement = insertJobs(checkedKey, stored, { ...rest, queue, eventType: type }, driver.schema);
        return stored.length > 0 ? runStatement(driver, statement) : [];
      });
    });

  return Object.freeze({ queue, type, maxRetries, priority, timeout, parse, enqueue, enqueueMany }) as DefinedJob;
}

/** Adds the position of a payload to the error of a synchronous or asynchronous action. */
function atIndex<T>(index: number, action: () => MaybePromise<T>): MaybePromise<T> {
  return attempt(action, (cause) => {
    throw new (cause instanceof RangeError ? RangeError : TypeError)(`payloads[${index}]: ${messageOf(cause)}`, { cause });
  });
}

function checkKey(key: unknown): [string, string] {
  if (!Array.isArray(key) || key.length !== 2) throw new TypeError('key: must be a type and an id, as in ["Order", 7]');
  const aggregateType = validate.text("key[0]", key[0], 255);
  if (aggregateType === UNKEYED_JOB_TYPE) {
    throw new RangeError(`key[0]: ${UNKEYED_JOB_TYPE} is reserved for jobs without a key`);
  }
  if (aggregateType === UNIQUE_JOB_TYPE) {
    throw new RangeError(`key[0]: ${UNIQUE_JOB_TYPE} is reserved; use another type, or pass uniqueKey`);
  }
  return [aggregateType, validate.id("key[1]", key[1])];
}
