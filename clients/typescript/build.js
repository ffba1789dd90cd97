// Compiles src twice: to ES modules in dist, and to CommonJS in dist/cjs.
//
// In Node, the export condition "module-sync" makes `require` and `import` share the ES modules. Jest needs CommonJS.

import { execFileSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import process from "node:process";

import "./bundle-sql.js";

const compiler = createRequire(import.meta.url).resolve("typescript/bin/tsc");
const compile = (...options) => execFileSync(process.execPath, [compiler, ...options], { stdio: "inherit" });

rmSync("dist", { recursive: true, force: true });
compile();
compile("--project", "tsconfig.cjs.json");
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
