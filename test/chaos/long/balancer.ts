/** nginx as the load balancer in front of all hosts, with the manual's settings. */
import { spawn, type ChildProcess } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "../../support/daemon.ts";
import { API_PORT } from "./hosts.ts";

const FIRST_PORT = 8_000;

export interface ProxiedRequest {
  readonly user: string;
  /** The address of the last host that nginx has tried. */
  readonly address: string;
  readonly endedAt: number;
}

const readBlock = (page: string) =>
  /```nginx\n([^`]+)```/.exec(
    readFileSync(new URL(`../../../docs/operate/${page}`, import.meta.url), "utf8"),
  )![1]!;

export class Balancer {
  readonly #dir: string;
  readonly #users: readonly string[];
  #child: ChildProcess | undefined;

  /** Each user gets a port, so that the log tells whose request a lost host has cut. */
  constructor(dir: string, users: readonly string[]) {
    this.#dir = dir;
    this.#users = users;
    mkdirSync(dir);
  }

  toUrl(user: string): string {
    return `http://127.0.0.1:${FIRST_PORT + this.#users.indexOf(user)}`;
  }

  async start(addresses: readonly string[]): Promise<void> {
    // As the manual advises. These settings belong to the run's own network namespace.
    for (const [key, value] of Object.entries({ time: 10, intvl: 5, probes: 4 }))
      writeFileSync(`/proc/sys/net/ipv4/tcp_keepalive_${key}`, String(value));
    this.#configure(addresses);
    const args = ["-e", join(this.#dir, "error.log"), "-c", join(this.#dir, "nginx.conf")];
    this.#child = spawn("nginx", args, { stdio: "inherit" });
    await waitFor("nginx to serve", async () => {
      if (this.#child?.exitCode !== null) throw new Error("nginx has ended");
      return (await fetch(`http://127.0.0.1:${FIRST_PORT}/readyz`).catch(() => undefined))?.ok;
    });
  }

  /** Does what a cloud's health checks would do when a new host is ready. */
  setHosts(addresses: readonly string[]): void {
    this.#configure(addresses);
    this.#child?.kill("SIGHUP");
  }

  listRequests(): ProxiedRequest[] {
    const lines = readFileSync(join(this.#dir, "access.log"), "utf8").trim().split("\n");
    return lines.map((line) => {
      const [seconds, port, upstreams = ""] = line.split("|");
      return {
        user: this.#users[Number(port) - FIRST_PORT]!,
        address: /([\d.]+):\d+$/.exec(upstreams)?.[1] ?? "",
        endedAt: Number(seconds) * 1_000,
      };
    });
  }

  #configure(addresses: readonly string[]): void {
    const dir = this.#dir;
    const listeners = this.#users.map((_, index) => `listen 127.0.0.1:${FIRST_PORT + index};`);
    const servers = addresses.map((address) => `server ${address}:${API_PORT};`);
    const server = readBlock("installing.md")
      .replace("listen 443 ssl;", listeners.join(" "))
      .replace(/^ *(http2|ssl_certificate).*\n/gm, "")
      .replace("http://127.0.0.1:7330", "http://templatecenter");
    const lines = [
      `daemon off; user root; pid ${dir}/pid; events {} http {`,
      "log_format run '$msec|$server_port|$upstream_addr|$status|$request_time|$request';",
      `access_log ${dir}/access.log run;`,
      ...["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
        (kind) => `${kind}_temp_path ${dir}/${kind};`,
      ),
      readBlock("access.md").replace(/( *server .*\n)+/, `${servers.join("\n")}\n`),
      server,
      "}",
    ];
    writeFileSync(join(dir, "nginx.conf"), lines.join("\n"));
  }
}
