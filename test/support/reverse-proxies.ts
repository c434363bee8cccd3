/** Real nginx and Traefik in front of a daemon. Both serve HTTPS with `cert.pem` and `key.pem`. */
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { Agent, fetch } from "undici";
import { TRAEFIK } from "../../scripts/lib/tools.mjs";
import { waitFor } from "./daemon.ts";
import { freePort } from "./registry.ts";

/** Replaces the proxies' limits of a minute. It exceeds the 15 s between a response's blank events. */
export const PROXY_TIMEOUT_S = 25;

export interface ReverseProxy {
  readonly url: string;
  stop(): Promise<unknown>;
}

async function start(dir: string, port: number, program: string, args: string[]) {
  const child = execa(program, args, { reject: false, all: true });
  const url = `https://127.0.0.1:${port}`;
  const dispatcher = new Agent({ connect: { ca: readFileSync(join(dir, "cert.pem")) } });
  const stop = async () => {
    child.kill("SIGKILL");
    await child;
  };
  try {
    await waitFor(`${program} to serve`, async () => {
      if (child.nodeChildProcess.exitCode !== null) throw new Error((await child).all);
      return (await fetch(`${url}/healthz`, { dispatcher }).catch(() => undefined))?.ok;
    });
    return { url, stop };
  } catch (error) {
    await stop();
    throw error;
  } finally {
    await dispatcher.destroy();
  }
}

/** Uses the manual's settings. @param without matches the lines to leave out */
export async function startNginx(
  dir: string,
  upstream: string,
  without?: RegExp,
): Promise<ReverseProxy> {
  const [own, port] = [mkdtempSync(join(dir, "nginx-")), await freePort()];
  const page = readFileSync(new URL("../../docs/operate/installing.md", import.meta.url), "utf8");
  const settings = /```nginx\n([^`]+)```/
    .exec(page)![1]!
    .replace("listen 443", `listen 127.0.0.1:${port}`)
    .replace("http://127.0.0.1:7330", upstream)
    .replace(/\S+fullchain/, `${dir}/cert`)
    .replace(/\S+privkey/, `${dir}/key`)
    // Debian 12's nginx lacks this directive.
    .replace("http2 on;", "")
    .split("\n")
    .filter((line) => without?.test(line) !== true);
  const lines = [
    `daemon off; master_process off; pid ${own}/pid; events {} http { access_log off;`,
    ...["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
      (kind) => `${kind}_temp_path ${own}/${kind};`,
    ),
    ...["client_body", "proxy_read", "proxy_send", "send"].map(
      (kind) => `${kind}_timeout ${PROXY_TIMEOUT_S}s;`,
    ),
    ...settings,
    "}",
  ];
  writeFileSync(join(own, "conf"), lines.join("\n"));
  return start(dir, port, "nginx", ["-e", "stderr", "-c", join(own, "conf")]);
}

export async function startTraefik(dir: string, upstream: string): Promise<ReverseProxy> {
  const [file, port] = [join(dir, "routes.yaml"), await freePort()];
  const defaultCertificate = { certFile: `${dir}/cert.pem`, keyFile: `${dir}/key.pem` };
  const http = {
    routers: { all: { rule: "PathPrefix(`/`)", service: "node", tls: {} } },
    services: { node: { loadBalancer: { servers: [{ url: upstream }] } } },
  };
  writeFileSync(
    file,
    JSON.stringify({ http, tls: { stores: { default: { defaultCertificate } } } }),
  );
  return start(dir, port, join(TRAEFIK.dir, "bin/traefik"), [
    "--global.checkNewVersion=false",
    "--global.sendAnonymousUsage=false",
    `--providers.file.filename=${file}`,
    `--entryPoints.web.address=127.0.0.1:${port}`,
    `--entryPoints.web.transport.respondingTimeouts.readTimeout=${PROXY_TIMEOUT_S}s`,
  ]);
}
