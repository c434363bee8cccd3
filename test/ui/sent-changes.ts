/** Observes the changes that the page and a command ask of the API, so that both can be compared. */
import { mkdtempSync } from "node:fs";
import { once } from "node:events";
import { readFile, rm, writeFile } from "node:fs/promises";
import { createServer, request as forward } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { execa } from "execa";
import { ROUTES } from "../../src/daemon/http/v1/all.ts";
import { buildExecutable } from "../support/build.ts";
import type { Row } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";
import type { Account } from "./cluster-site.ts";

interface SentRequest {
  readonly method: string;
  /** With its query. */
  readonly path: string;
  readonly body: string;
}

/** An export only reads, but is the request of an action. */
const isChange = ({ method, path }: Omit<SentRequest, "body">): boolean =>
  (method !== "GET" || path.endsWith("/export")) && !/[?&]dry_run=true|^\/v1\/resolve/.test(path);

/** The request as the API understands it, with the defaults of its schema. */
function toChange({ method, path, body }: SentRequest) {
  const { pathname, searchParams } = new URL(path, "http://localhost");
  const route = ROUTES.find(
    ({ spec }) =>
      spec.method.toUpperCase() === method &&
      RegExp(`^${spec.path.replaceAll(/\{\w+\}/g, "[^/]+")}$`).test(pathname),
  );
  const sent = JSON.parse(body || "{}") as Row;
  // Each request has an id of its own.
  delete sent["request_id"];
  searchParams.delete("request_id");
  const fields: unknown = route?.spec.body?.safeParse(sent).data ?? sent;
  return {
    method,
    path: decodeURIComponent(pathname),
    query: Object.fromEntries(searchParams),
    fields,
  };
}

export function createObserver() {
  const folder = mkdtempSync(join(tmpdir(), "tc-changes-"));
  const file = join(folder, "page-requests");
  return {
    /** For the daemon that serves the page. */
    env: {
      NODE_OPTIONS: `--import=${import.meta.resolve("../support/record-page-requests.mjs")}`,
      TEST_PAGE_REQUESTS: file,
    },

    /** Returns the first change that the page sends for the account during the work. */
    async watchPage({ name }: Account, work: () => Promise<void>) {
      await writeFile(file, "");
      await work();
      const lines = (await readFile(file, "utf8")).split("\n").filter((line) => line !== "");
      const sent = lines.map((line) => JSON.parse(line) as SentRequest & { actor: string });
      const change = sent.find((request) => request.actor === `token:${name}` && isChange(request));
      return change && toChange(change);
    },

    /**
     * Runs the line in a shell, and returns its first change. The daemon gets only the reads.
     * @param input the standard input, and the content of the file FILE
     */
    async watchCommand(line: string, url: string, { token }: Account, input: string | Buffer) {
      const changes: SentRequest[] = [];
      await using proxy = createServer((request, response) => {
        const { method = "", url: path = "", headers } = request;
        if (!isChange({ method, path })) {
          const options = { method, headers: { ...headers, host: new URL(url).host } };
          const passed = forward(url + path, options, (answer) =>
            answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
          );
          request.pipe(passed.on("error", () => response.destroy()));
          return;
        }
        void text(request).then((body) => {
          const isJson = headers["content-type"] === "application/json";
          changes.push({ method, path, body: isJson ? body : "" });
          response.writeHead(409, { "content-type": "application/json" });
          response.end(JSON.stringify({ code: "wrong_status", detail: "recorded" }));
        });
      });
      await once(proxy.listen(0, "127.0.0.1"), "listening");
      await rm(join(folder, "FILE"), { force: true });
      if (input.length > 0) await writeFile(join(folder, "FILE"), input);
      const env = {
        TEMPLATECENTER_SERVER: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
        TEMPLATECENTER_TOKEN: token,
        TEMPLATECENTER_DATA_DIR: folder,
        NODE: process.execPath,
        MAIN: await buildExecutable(),
      };
      const script = `templatecenter() { "$NODE" "$MAIN" "$@"; }\n${line}`;
      const options = { env, cwd: folder, input, timeout: scaled(60_000), reject: false };
      const { stderr } = await execa("sh", ["-c", script], options);
      return { change: changes[0] && toChange(changes[0]), stderr };
    },

    remove: () => rm(folder, { recursive: true }),
  };
}
