// Prints the public names of the installed package, in the format of tests/released/interfaces/typescript.txt.

import { readFileSync } from "node:fs";
import { stdout } from "node:process";
import { fileURLToPath } from "node:url";

import ts from "typescript";

const manifest = fileURLToPath(import.meta.resolve("outbox-client")).replace(/dist.index\.js$/, "package.json");
// The names of an entry point such as "outbox-client/testing" start with "testing/".
const entries = Object.keys(JSON.parse(readFileSync(manifest, "utf8")).exports).map((subpath) => {
  const specifier = subpath.replace(".", "outbox-client");
  const declarations = fileURLToPath(import.meta.resolve(specifier)).replace(/\.js$/, ".d.ts");
  return { prefix: subpath === "." ? "" : `${subpath.slice(2)}/`, specifier, declarations };
});
const program = ts.createProgram(
  entries.map((entry) => entry.declarations),
  { module: ts.ModuleKind.NodeNext, lib: ["lib.es5.d.ts"], types: [] },
);
const checker = program.getTypeChecker();

/** Whether the package declares the symbol, unlike the members of `Error` or `string`. */
function isOwn(symbol) {
  return symbol.declarations?.some((node) => !program.isSourceFileDefaultLibrary(node.getSourceFile()));
}

function ownMembers(type) {
  return checker.getPropertiesOfType(type).filter((member) => isOwn(member) && !member.name.startsWith("#"));
}

/** Returns the name and type of each parameter. A rest parameter with a tuple type stands for its elements. */
function parameters(signature) {
  return signature.parameters.flatMap((parameter) => {
    const type = checker.getTypeOfSymbol(parameter);
    if (!checker.isTupleType(type)) return [[parameter.name, type]];
    const labels = type.target.labeledElementDeclarations;
    return checker.getTypeArguments(type).map((element, index) => [labels[index].name.text, element]);
  });
}

function* names(name, type) {
  yield name;
  for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
    for (const [position, [parameter, parameterType]] of parameters(signature).entries()) {
      yield `${name}(${position}: ${parameter})`;
      if (parameter !== "options") continue;
      for (const option of ownMembers(parameterType.getNonNullableType())) {
        yield `${name}(${position}: options.${option.name})`;
      }
    }
  }
  for (const member of ownMembers(type)) {
    yield* names(`${name}.${member.name}`, checker.getTypeOfSymbol(member).getNonNullableType());
  }
}

const lines = new Set();
for (const { prefix, specifier, declarations } of entries) {
  for (const name of Object.keys(await import(specifier))) lines.add(`value ${prefix}${name}`);
  for (const alias of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(declarations)))) {
    const symbol = alias.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(alias) : alias;
    // A class is both a value, which has the constructor, and a type, which has the members.
    const types = [];
    if (symbol.flags & ts.SymbolFlags.Value) types.push(checker.getTypeOfSymbol(symbol));
    if (symbol.flags & ts.SymbolFlags.Type) types.push(checker.getDeclaredTypeOfSymbol(symbol));
    for (const line of types.flatMap((type) => [...names(prefix + alias.name, type)])) lines.add(line);
  }
}
stdout.write([...lines].sort().join("\n") + "\n");
