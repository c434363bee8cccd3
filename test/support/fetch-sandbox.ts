/** Requests to the HTTP server inside a sandbox. */
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { waitFor, type Row } from "./daemon.ts";

/** Waits until the sandbox's own server on port 8080 responds, and returns the body. */
export function fetchSandbox(sandbox: Row, path: string): Promise<string> {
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
    const requested = get(url, options, (response) => {
      text(response).then(
        (body) => resolve(response.statusCode === 200 ? body : undefined),
        reject,
      );
    });
    requested.once("timeout", () => requested.destroy(new Error("no answer")));
    requested.once("error", reject);
  });
}
