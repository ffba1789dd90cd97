// A client for the relay's worker API. With its own agent, node:http neither follows redirects nor reads proxy
// settings from the environment. The bearer token therefore goes only to the configured address.

import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";

import { WorkerError } from "../errors.js";
import type { ClaimedJob } from "../messages.js";

export const REQUEST_TIMEOUT_MS = 10_000;

const CLAIM_WAIT_SECONDS = 30;

const FIXES: Record<number, string> = {
  401: "pass a token from the relay's workers.token_file",
  404: "check the URL, and set workers = true for the queue in the relay's configuration",
};
const DEFAULT_FIX = "check that the URL is the address of the relay's worker API; redirects are not followed";

/** A request failed, but may succeed if it is repeated. */
export class Unavailable extends Error {}

interface Body {
  jobs?: ClaimedJob[];
  results?: { status?: string }[];
  error?: { message?: string };
}

export class Api {
  readonly #url: string;
  readonly #token: string | undefined;
  readonly #transport: typeof http | typeof https;
  readonly #agent: http.Agent;

  constructor(url: string, token: string | undefined) {
    this.#url = url.replace(/\/+$/, "");
    this.#token = token;
    this.#transport = url.startsWith("https:") ? https : http;
    this.#agent = new this.#transport.Agent({ keepAlive: true });
  }

  /** Returns the jobs without their payloads, and the response that has them. */
  async claim(queue: string, fields: object, withdrawn: AbortSignal): Promise<[ClaimedJob[], string]> {
    const path = `/v1/queues/${encodeURIComponent(queue)}/claim`;
    const timeoutMs = CLAIM_WAIT_SECONDS * 1000 + REQUEST_TIMEOUT_MS;
    const request = { ...fields, wait_seconds: CLAIM_WAIT_SECONDS };
    const [jobs, response] = await this.#post(path, request, timeoutMs, (body) => body.jobs, withdrawn);
    return [jobs.map((job) => ({ ...job, payload: undefined, payload_base64: undefined })), response];
  }

  async report(action: string, item: object, timeoutMs = REQUEST_TIMEOUT_MS): Promise<string> {
    const path = `/v1/jobs/${action}`;
    const [status] = await this.#post(path, { jobs: [item] }, timeoutMs, (body) => body.results?.[0]?.status);
    return status;
  }

  async #post<T>(
    path: string,
    request: object,
    timeoutMs: number,
    pick: (body: Body) => T | undefined,
    withdrawn?: AbortSignal,
  ): Promise<[T, string]> {
    const describe = (cause: string) =>
      `POST ${this.#url}${path} ${this.#token ? cause.replaceAll(this.#token, "[token]") : cause}`;
    const [status, response] = await this.#exchange(path, request, timeoutMs, withdrawn).catch((error: unknown) => {
      const { message, code } = error as NodeJS.ErrnoException;
      throw new Unavailable(describe(`failed: ${message || code}`));
    });
    let body: Body = {};
    try {
      body = (JSON.parse(response) as Body | null) ?? {};
    } catch {
      // The response is from a proxy or another service. Its status is reported below.
    }
    const result = status === 200 ? pick(body) : undefined;
    if (result !== undefined) return [result, response];
    const cause = `returned HTTP ${status}${body.error?.message ? ` (${body.error.message})` : ""}`;
    if (status >= 500 || status === 408 || status === 429) throw new Unavailable(describe(cause));
    throw new WorkerError(describe(`${cause}; ${FIXES[status] ?? DEFAULT_FIX}`));
  }

  async #exchange(path: string, body: object, timeoutMs: number, withdrawn?: AbortSignal): Promise<[number, string]> {
    const request = this.#transport.request(this.#url + path, {
      method: "POST",
      agent: this.#agent,
      headers: { "content-type": "application/json", ...(this.#token && { authorization: `Bearer ${this.#token}` }) },
      timeout: timeoutMs,
    });
    request.on("timeout", () => request.destroy(new Error(`no response within ${Math.round(timeoutMs)} ms`)));
    // Only the sending side closes, so jobs that the relay has already sent still arrive.
    const withdraw = () => (request.socket ? request.socket.end() : request.destroy());
    withdrawn?.addEventListener("abort", withdraw);
    try {
      const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
        request.on("response", resolve).on("error", reject).end(JSON.stringify(body));
      });
      return [response.statusCode ?? 0, await text(response)];
    } finally {
      withdrawn?.removeEventListener("abort", withdraw);
    }
  }
}
