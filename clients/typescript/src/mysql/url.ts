// Converts the MySQL URLs of mysql2, Prisma and the mariadb package to the relay's. No conversion weakens TLS.

import { parseObject } from "../json.js";

/** The relay rejects such a parameter if it does not know it. The others only concern the application's driver. */
const TLS_PARAMETER = /ssl|tls|cert|encrypt/i;

/** Takes the part of the URL that follows the scheme and its colon. */
export function mysqlUrl(rest: string): string {
  const [address = "", query = ""] = rest.split(/\?(.*)/s);
  const given = new URLSearchParams(query);
  const converted = [...given].flatMap(([name, value]): [string, string][] => {
    // The mariadb package also calls it socketPath. Prisma allows parentheses around the path.
    if (name === "socket" || name === "socketPath") return [["socket", value.replace(/^\((.*)\)$/, "$1")]];
    // In Prisma's URLs, this is the server's certificate. In the relay's, it is the client's, and needs a key.
    if (name === "sslcert" && !given.has("sslkey")) return [["ssl-ca", value]];
    return TLS_PARAMETER.test(name) && name !== "ssl" && name !== "sslaccept" ? [[name, value]] : [];
  });
  const modes = [modeOfSsl(given.get("ssl")), modeOfSslAccept(given.get("sslaccept"))];
  const mode = modes.includes("verify_identity") ? "verify_identity" : modes.find(Boolean);
  if (mode && converted.some(([name]) => /^ssl[-_]?mode$/i.test(name))) {
    throw new TypeError("database: has ssl-mode together with ssl or sslaccept; keep only ssl-mode");
  }
  if (mode) converted.push(["ssl-mode", mode]);
  const parameters = converted.map((parts) => parts.map(encodeURIComponent).join("="));
  return `mysql:${address}${parameters.length > 0 ? "?" : ""}${parameters.join("&")}`;
}

function modeOfSsl(value: string | null): string | undefined {
  if (value === null || value === "false") return undefined;
  if (value === "true" || value === "{}") return "verify_identity";
  const { rejectUnauthorized, ...others } = parseObject(value);
  if (typeof rejectUnauthorized === "boolean" && Object.keys(others).length === 0) {
    return rejectUnauthorized ? "verify_identity" : "required";
  }
  throw new TypeError(
    "database: the engine cannot use the profile or options in the parameter ssl; " +
      "replace it with ssl-mode=verify_identity, and name your files in ssl-ca, ssl-cert and ssl-key",
  );
}

function modeOfSslAccept(value: string | null): string | undefined {
  if (value === null) return undefined;
  return value === "accept_invalid_certs" ? "required" : "verify_identity";
}
