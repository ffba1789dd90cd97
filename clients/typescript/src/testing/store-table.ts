// The jobs of a PostgreSQL or SQLite store, for the test helpers.

import type { Driver } from "../drivers.js";
import { jobColumns, millisecondsOf, selectJobRows, SNOOZED, toJobInfo } from "../job-info.js";
import { DIALECTS, qualified, type StoreDialect } from "../statement.js";
import type { TestRow, TestTable } from "./table.js";

export function storeTable(driver: Driver, dialect: StoreDialect, schema: string | undefined): TestTable {
  const { now, never, millisecond, id } = DIALECTS[dialect];
  const [text, secondId] = dialect === "postgres" ? ["$1::text", "$2::text::uuid"] : ["?", "?"];
  const table = qualified(schema, "outbox_tasks");
  const columns = `${jobColumns(dialect)}, CAST(seq AS text) AS seq, ${millisecondsOf(dialect, "updated_at")} AS updated,
    CASE WHEN nullif(available_at, ${never}) > ${now} THEN '0' ELSE '1' END AS ready`;
  const payload = `payload, content_type, headers${dialect === "postgres" ? ", payload_bytes" : ""}`;
  return {
    isSource: false,
    async select(filter) {
      const select = (where: string, values: string[]) =>
        driver.query(`SELECT ${columns} FROM ${table} AS task WHERE settled_at IS NULL ${where} ORDER BY task.seq`, values);
      if (!filter) return (await select("", [])) as unknown as TestRow[];
      const rows =
        "sameAs" in filter
          ? select(`AND id = ${id}`, [filter.sameAs.id])
          : select(`AND aggregate_id = (SELECT aggregate_id FROM ${table} WHERE id = ${id})`, [filter.sameKeyAs.id]);
      return (await rows) as unknown as TestRow[];
    },
    async complete(row, receipt) {
      const changes = `status = 'PUBLISHED', available_at = NULL, settled_at = ${now}, receipt = ${text}`;
      await driver.run(`UPDATE ${table} SET ${changes} WHERE id = ${secondId}`, [receipt, row.id]);
      return (await selectJobRows(driver, schema, row.id)).map((completed) => toJobInfo(completed));
    },
    async snooze(row, seconds) {
      const due = `${now} + ${Math.ceil(seconds * 1000)} * ${millisecond}`;
      return driver.run(`UPDATE ${table} SET available_at = ${due}, last_error = '${SNOOZED}' WHERE id = ${id}`, [row.id]);
    },
    async copyPayload(from, to) {
      const newest = `SELECT ${payload} FROM ${table} WHERE id = ${id}`;
      return driver.run(`UPDATE ${table} SET (${payload}) = (${newest}) WHERE id = ${secondId}`, [from.id, to.id]);
    },
    async deleteAll() {
      // A claim or a blocked key that an earlier test has left would hold up the next jobs with the same key.
      for (const name of ["outbox_tasks", "outbox_claims", "outbox_blocked_keys"]) {
        await driver.run(`DELETE FROM ${qualified(schema, name)}`, []);
      }
    },
  };
}
