/** The distribution's Squid with the rules of its own squid.conf, in a network namespace. */
import { once } from "node:events";
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { unpackSquid } from "../../scripts/lib/squid.mjs";
import { waitFor } from "./daemon.ts";

export const SQUID_PORTS = { plain: 3128, inspecting: 3129 };
export const SQUID_USER = "node";
/** With characters that a URL must encode. */
export const SQUID_PASSWORD = "c0mpany/p@ssword";

async function writeAuthority(dir: string): Promise<string> {
  const request = "req -x509 -newkey rsa:2048 -nodes -days 365 -subj /O=company/CN=Inspection";
  const files = "-keyout ca.key -out ca.pem -addext keyUsage=critical,keyCertSign,cRLSign";
  await execa("openssl", `${request} ${files}`.split(" "), { cwd: dir });
  return readFileSync(join(dir, "ca.pem"), "utf8");
}

/** Where the distribution's file includes an operator's rules, the local network gets access. */
function formatConfig(dir: string): string {
  const helpers = `${dir}/usr/lib/squid`;
  const access = `auth_param basic program ${helpers}/basic_ncsa_auth ${dir}/users
acl users proxy_auth REQUIRED
http_access allow localnet users`;
  return `${readFileSync(join(dir, "etc/squid/squid.conf"), "utf8")
    .replace(/^include .*/m, access)
    .replace(/^coredump_dir .*/m, "")}
http_port ${SQUID_PORTS.inspecting} ssl-bump tls-cert=${dir}/ca.pem tls-key=${dir}/ca.key
sslcrtd_program ${helpers}/security_file_certgen
sslcrtd_children 1 startup=1
acl first_step at_step SslBump1
ssl_bump peek first_step
ssl_bump bump all
tls_outgoing_options cafile=${dir}/servers.pem
cache deny all
cache_effective_user nobody
visible_hostname squid
pid_filename none
pinger_enable off
shutdown_lifetime 0 seconds
cache_log ${dir}/cache.log
logformat short %un %rm %ru %>Hs
access_log stdio:${dir}/access.log short
mime_table ${dir}/usr/share/squid/mime.conf
icon_directory ${dir}/usr/share/squid/icons
error_directory ${dir}/usr/share/squid-langpack/templates
err_page_stylesheet ${dir}/etc/squid/errorpage.css
unlinkd_program ${helpers}/unlinkd
`;
}

/** @param serversAuthority the one that Squid trusts */
export async function startSquid(namespace: string, serversAuthority: string) {
  const dir = mkdtempSync(join(tmpdir(), "tc-squid-"));
  // Squid gives up root, and then cannot read the cache.
  await execa("cp", ["-a", `${unpackSquid()}/.`, dir]);
  const authority = await writeAuthority(dir);
  const { stdout: hash } = await execa("openssl", ["passwd", "-apr1", SQUID_PASSWORD]);
  writeFileSync(join(dir, "users"), `${SQUID_USER}:${hash}\n`);
  writeFileSync(join(dir, "servers.pem"), serversAuthority);
  writeFileSync(join(dir, "squid.conf"), formatConfig(dir));
  await execa("chown", ["-Rh", "nobody", dir]);
  const libraries = ["lib", "usr/lib"]
    .map((name) => join(dir, name))
    .filter((path) => existsSync(path))
    .flatMap((path) => readdirSync(path).map((name) => join(path, name)));
  const program = readdirSync(join(dir, "usr/sbin")).sort().at(-1)!;
  // The name keeps its shared memory apart from that of other Squids.
  const command = [join(dir, "usr/sbin", program), "-N", "-n", `tc${process.pid}`];
  const child = spawn("ip", ["netns", "exec", namespace, ...command, "-f", `${dir}/squid.conf`], {
    env: { PATH: process.env["PATH"], LD_LIBRARY_PATH: libraries.join(":") },
    stdio: ["ignore", "inherit", "inherit"],
  });
  const ended = once(child, "exit");
  const kill = () => child.kill("SIGKILL");
  process.once("exit", kill);
  const read = (name: string) =>
    existsSync(join(dir, name)) ? readFileSync(join(dir, name), "utf8") : "";
  await waitFor("Squid to listen", () => {
    if ((child.exitCode ?? child.signalCode) !== null) throw new Error(read("cache.log"));
    return read("cache.log").includes("Accepting SSL bumped");
  });
  return {
    /** The certificate with which it signs those of inspected servers. */
    authority,
    /** Lines of `USER METHOD URL STATUS`. */
    readLog: () => read("access.log"),
    async stop() {
      process.off("exit", kill);
      child.kill();
      await ended;
      rmSync(dir, { recursive: true });
    },
  };
}
