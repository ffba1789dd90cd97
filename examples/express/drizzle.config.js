import { env } from "node:process";

export default {
  dialect: "postgresql",
  schema: "./src/tables.js",
  dbCredentials: { url: env.DATABASE_URL },
};
