import console from "node:console";
import { env } from "node:process";

import { drizzle } from "drizzle-orm/node-postgres";

export const databaseUrl = env.DATABASE_URL;
if (!databaseUrl) throw new Error("DATABASE_URL is not set; set it to the postgres:// URL of your database");

export const db = drizzle({ connection: { connectionString: databaseUrl, allowExitOnIdle: true } });

// Without a listener, pg ends the process when the database closes an idle connection.
db.$client.on("error", (error) => console.warn("lost a database connection:", error.message));
