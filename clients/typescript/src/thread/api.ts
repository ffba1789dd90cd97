// A client for the relay's worker API. With its own agent, node:http neither follows redirects nor reads proxy
// settings from the environment. The bearer token therefore goes only to the configured address.

import http from "node:http";
import https from "node:https";
import { urlToHttpOptions } from "node:url";

import { WorkerError } from "../errors.js";
import { parseObject } from "../json.js";
import type { ClaimedJob, Endpoint } from "../messages.js";

export const REQUEST_TIMEOUT_MS = 10_000;

const CLAIM_WAIT_SECONDS = 30;

/** A firewall or load balancer may drop an idle connection without telling either side. */
const IDLE_CONNECTION_TIMEOUT_MS = 4000;

const FIXES: Record<number, string> = {
  401: "pass a token from the relay's workers.token_file",
  404: "check the URL, and set workers = true for the queue in the relay's configuration",
};
const MISSING_TOKEN_FIX = "a relay serves its worker API only with workers.token_file, so set it and pass a token";
const DEFAULT_FIX = "check that the URL is the address of the relay's worker API; redirects are not followed";

/** A request failed, but may succeed if it is repeated. */
export class Unavailable extends Error {}

interface Body {
  jobs?: ClaimedJob[];
  held_back?: boolean;
  results?: { status: string }[];
  error?: { message?: string };
}

export interface Claimed {
  /** The jobs without their payloads. */
  jobs: ClaimedJob[];
  /** The response that has the payloads. */
  response: string;
  requestedAt: number;
}

export class Api {
  readonly #url: string;
  readonly #token: string | undefined;
  readonly #transport: typeof http | typeof https;
  readonly #agent: http.Agent;
  readonly #options: http.RequestOptions;
  readonly #pathPrefix: string;
  #hasReachedRelay = false;

  constructor({ url, token }: Endpoint) {
    this.#url = url.replace(/\/+$/, "");
    this.#token = token;
    this.#transport = url.startsWith("https:") ? https : http;
    this.#agent = new this.#transport.Agent({ keepAlive: true, timeout: IDLE_CONNECTION_TIMEOUT_MS });
    // Parsing the URL for each request would make the request a sixth more expensive.
    const parsed = new URL(url);
    const { hostname, port } = urlToHttpOptions(parsed);
    const headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) };
    this.#options = { method: "POST", hostname, port, headers, agent: this.#agent };
    this.#pathPrefix = parsed.pathname.replace(/\/+$/, "");
  }

  /** Also returns whether a limit holds back ready jobs. */
  async claim(queue: string, fields: object, withdrawn: AbortSignal): Promise<Claimed & { isHeldBack: boolean }> {
    const path = `/v1/queues/${encodeURIComponent(queue)}/claim`;
    const timeoutMs = CLAIM_WAIT_SECONDS * 1000 + REQUEST_TIMEOUT_MS;
    const request = JSON.stringify({ wait_seconds: CLAIM_WAIT_SECONDS, ...fields });
    const pick = ({ jobs, held_back }: Body) => jobs && { jobs, isHeldBack: held_back === true };
    const requestedAt = performance.now();
    const [{ jobs, isHeldBack }, response] = await this.#post(path, request, timeoutMs, pick, withdrawn);
    return { jobs: dropPayloads(jobs), response, requestedAt, isHeldBack };
  }

  /** Sends items that are already JSON, and returns the status of each. An ack with a `claim` can also return jobs. */
  async report(action: string, items: string[], timeoutMs: number, claim?: object): Promise<[string[], Claimed?]> {
    const request = `{"jobs":[${items.join()}]${claim ? `,"claim":${JSON.stringify(claim)}` : ""}}`;
    const pick = ({ results, jobs = [] }: Body) => (results?.length === items.length ? { results, jobs } : undefined);
    const requestedAt = performance.now();
    const [{ results, jobs }, response] = await this.#post(`/v1/jobs/${action}`, request, timeoutMs, pick);
    const statuses = results.map((result) => result.status);
    return jobs.length > 0 ? [statuses, { jobs: dropPayloads(jobs), response, requestedAt }] : [statuses];
  }

  /** Returns whether the relay's process responds. The path has no route, so the database is not involved. */
  isResponsive(timeoutMs: number): Promise<boolean> {
    return this.#exchange("/", "{}", timeoutMs).then(
      () => true,
      () => false,
    );
  }

  async #post<T>(
    path: string,
    request: string,
    timeoutMs: number,
    pick: (body: Body) => T | undefined,
    withdrawn?: AbortSignal,
  ): Promise<[T, string]> {
    const describe = (cause: string) =>
      `POST ${this.#url}${path} ${this.#token ? cause.replaceAll(this.#token, "[token]") : cause}`;
    const [status, response] = await this.#exchange(path, request, timeoutMs, withdrawn).catch((error: unknown) => {
      // Whatever broke this connection has probably broken the idle ones too.
      for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
      const { message, code } = error as NodeJS.ErrnoException;
      throw new Unavailable(describe(`failed: ${message || code}${this.#token ? "" : `; ${MISSING_TOKEN_FIX}`}`));
    });
    // A response from a proxy or another service may not be JSON. Its status is reported below.
    const body: Body = parseObject(response);
    const result = status === 200 ? pick(body) : undefined;
    if (result !== undefined) {
      this.#hasReachedRelay = true;
      return [result, response];
    }
    const relayError = body.error?.message;
    const cause = `returned HTTP ${status}${relayError ? ` (${relayError})` : ""}`;
    // Once the URL has proved to be right, any other response comes from a proxy that has lost the relay for now.
    const isFromProxy = this.#hasReachedRelay && !relayError;
    if (isFromProxy || status >= 500 || status === 408 || status === 429) throw new Unavailable(describe(cause));
    throw new WorkerError(describe(`${cause}; ${FIXES[status] ?? DEFAULT_FIX}`));
  }

  async #exchange(path: string, body: string, timeoutMs: number, withdrawn?: AbortSignal): Promise<[number, string]> {
    const request = this.#transport.request({ ...this.#options, path: this.#pathPrefix + path, timeout: timeoutMs });
    request.on("timeout", () => request.destroy(new Error(`no response within ${Math.round(timeoutMs)} ms`)));
    // Only the sending side closes, so jobs that the relay has already sent still arrive.
    const withdraw = () => (request.socket ? request.socket.end() : request.destroy());
    withdrawn?.addEventListener("abort", withdraw);
    try {
      return await new Promise((resolve, reject) => {
        request.on("error", reject).on("response", (response) => {
          const chunks: Buffer[] = [];
          response.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject);
          response.on("end", () => resolve([response.statusCode ?? 0, Buffer.concat(chunks).toString()]));
        });
        request.end(body);
      });
    } finally {
      withdrawn?.removeEventListener("abort", withdraw);
    }
  }
}

function dropPayloads(jobs: ClaimedJob[]): ClaimedJob[] {
  for (const job of jobs) job[job.payload_base64 ? "payload_base64" : "payload"] = undefined;
  return jobs;
}
