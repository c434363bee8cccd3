/** Requests to the HTTP server inside a sandbox. */
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { waitFor, type Row } from "./daemon.ts";

/** Waits until the sandbox's own server on port 8080 responds, and returns the body. */
export function askSandbox(sandbox: Row, path: string): Promise<string> {
  const ports = sandbox["ports"] as Record<string, { host: string; port: number }>;
  const at = ports["8080"];
  return waitFor(`the sandbox to respond to ${path}`, async () => {
    const url = `http://${at?.host}:${at?.port}${path}`;
    return getLenient(url).catch(() => undefined);
  });
}

/** Reads the output of busybox's CGI: its headers end in bare line feeds, which fetch refuses. */
function getLenient(url: string): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    const options = { insecureHTTPParser: true, agent: false, timeout: 5_000 };
    const asked = get(url, options, (answer) => {
      text(answer).then((body) => resolve(answer.statusCode === 200 ? body : undefined), reject);
    });
    asked.once("timeout", () => asked.destroy(new Error("no answer")));
    asked.once("error", reject);
  });
}
