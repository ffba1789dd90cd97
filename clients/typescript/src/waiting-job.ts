// Cancels or reschedules a waiting job on the caller's connection.

import { type Driver, runStatement, withDriver } from "./drivers.js";
import { availableAtSql, checkDue, type DueOptions } from "./due.js";
import type { Connection, DatabaseCall } from "./executor.js";
import { onStore, requireStoreSql, type StoreAction } from "./source.js";
import { type Parameter, qualified, type SchemaOption, type Statement } from "./statement.js";
import * as validate from "./validate.js";

export type RescheduleOptions = SchemaOption & ({ delay: number; runAt?: undefined } | { runAt: Date; delay?: undefined });

/**
 * Cancels a waiting job in the transaction of `conn`, without committing.
 *
 * @returns `false` if the job is running, has finished or does not exist.
 */
export const cancelJob = ((conn: Connection, id: string, options: SchemaOption = {}) => {
  return withDriver(conn, (driver) => {
    validate.options(options, ["schema"]);
    const schema = options.schema ?? driver.schema;
    return change(driver, "cancel", schema, {
      postgres: `${qualified(schema, "outbox_cancel_job")}($1::text::uuid)`,
      sqlite: `DELETE FROM ${qualified(schema, "outbox_waiting_jobs")}`,
      id,
      values: [],
    });
  });
}) as DatabaseCall<[id: string, options?: SchemaOption], boolean>;

/**
 * Gives a waiting job a new `runAt` or `delay` in the transaction of `conn`, without committing.
 *
 * @returns `false` if the job is running, has finished or does not exist.
 */
export const rescheduleJob = ((conn: Connection, id: string, options: SchemaOption & DueOptions = {}) => {
  return withDriver(conn, (driver) => {
    validate.options(options, ["delay", "runAt", "schema"]);
    if (options.delay == null && options.runAt == null) {
      throw new TypeError("options: needs runAt or delay; pass delay: 0 to make the job ready now");
    }
    const schema = options.schema ?? driver.schema;
    const time = availableAtSql(checkDue(options), true, "$2");
    return change(driver, "reschedule", schema, {
      postgres: `${qualified(schema, "outbox_reschedule_job")}($1::text::uuid, available_at => ${time.postgres})`,
      sqlite: `UPDATE ${qualified(schema, "outbox_waiting_jobs")} SET available_at = ${time.sqlite}`,
      id,
      values: [time.value],
    });
  });
}) as DatabaseCall<[id: string, options: RescheduleOptions], boolean>;

/** Takes the call of a PostgreSQL function, and a statement on SQLite's view. The function takes the id first. */
function change(
  driver: Driver,
  action: StoreAction,
  schema: string | undefined,
  { postgres, sqlite, id, values }: { postgres: string; sqlite: string; id: string; values: Parameter[] },
) {
  validate.jobId(id);
  const statement: Statement<boolean> = {
    // Only CASE guarantees that the condition is tested first.
    postgres: [
      (condition) => `${requireStoreSql(schema)} SELECT 1 AS changed WHERE CASE WHEN ${condition} THEN ${postgres} END`,
      [id, ...values],
    ],
    sqlite: [`${sqlite} WHERE id = ? RETURNING id`, [...values, id]],
    returnsChangedRows: true,
    result: ({ changedRows }) => changedRows > 0,
  };
  return onStore(driver, action, schema, () => runStatement(driver, statement));
}
