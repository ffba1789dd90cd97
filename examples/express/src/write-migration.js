// Fills an empty Drizzle migration with the SQL of the outbox.

import { writeFileSync } from "node:fs";
import { argv } from "node:process";

import { migrationSql } from "outbox-client";

writeFileSync(argv[2], migrationSql("postgres"));
