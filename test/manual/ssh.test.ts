/** The guide to ssh, with OpenSSH's client and server: first its commands, then what it claims. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { scaled } from "../support/time-scale.ts";
import { ROOT } from "./hosts.ts";
import { checkPage, useHosts } from "./pages.ts";
import { serveSshImage } from "./ssh-image.ts";

const PAGE = "docs/guides/ssh.md";
const SSH_FAILED = 255;

const getHosts = useHosts(2);

/** Returns the output of a command that must succeed. */
async function run(command: string, host = 1): Promise<string> {
  const { exitCode, output } = await getHosts().run(command, host);
  expect(exitCode, `${command}\n${output}`).toBe(0);
  return output.replaceAll("\r", "").trim();
}

async function findInPage(pattern: RegExp): Promise<string> {
  const [found] = pattern.exec(await readFile(join(ROOT, PAGE), "utf8")) ?? [];
  if (found === undefined) throw new Error(`${PAGE} has nothing like ${pattern.source}`);
  return found;
}

beforeAll(async () => {
  const hosts = getHosts();
  await serveSshImage(hosts.web);
  const dockerfile = await findInPage(/^FROM [^`]*/m);
  await hosts.write("devbox/Dockerfile", dockerfile.replace(/^RUN apt-get .*\n/m, ""));
  // ssh takes the home folder from this file, of which the hosts have their own copy.
  const users = await run(`sed "/^root:/s|:/root:|:$HOME:|" /etc/passwd`);
  await hosts.write("/etc/passwd", `${users}\n`);
}, scaled(120_000));

async function startDev(options = "", globalOptions = ""): Promise<void> {
  await run("templatecenter ps -aq | xargs -r templatecenter rm -f");
  await run(`templatecenter ${globalOptions} run --name dev ${options} devbox`);
  await run("templatecenter cp ~/.ssh/sandboxes.pub dev:/root/.ssh/authorized_keys");
}

/** Opens a session that is silent until `finish`. */
async function openSession(host = 1) {
  await run("templatecenter exec dev sh -c 'rm -f /open /finish; mkfifo /finish'");
  const ended = getHosts().run("ssh dev 'touch /open; cat /finish'", host);
  const opened = getHosts().run(
    "templatecenter exec dev sh -c 'until [ -e /open ]; do sleep 0.2; done'",
  );
  expect(await Promise.race([opened, ended])).toEqual({ exitCode: 0, output: "" });
  const finish = async () => {
    await run("templatecenter exec dev sh -c 'echo finished > /finish'");
    expect(await ended).toMatchObject({ exitCode: 0, output: "finished\r\n" });
  };
  return { ended, finish };
}

const awaitSleep = (name: string) =>
  run(`until templatecenter sandbox info ${name} | grep asleep; do sleep 1; done`);

/** The sandbox gives a session a terminal, its exit code, and the variables in /etc/environment. */
async function useTerminal(): Promise<void> {
  await startDev("--env GREETING=hello");
  expect(await run("ssh -t dev tty")).toMatch(/^\/dev\/pts\/\d+$/);
  expect(await getHosts().run("ssh dev 'echo $GREETING; exit 7'")).toEqual({
    exitCode: 7,
    output: "\r\n",
  });
  await run(await findInPage(/templatecenter exec .*\/etc\/environment'/));
  expect(await run("ssh dev 'echo $GREETING'")).toBe("hello");
}

/** The sandbox is reached through a local port, and forwards ports as editors need it. */
async function forwardPorts(): Promise<void> {
  const direct = "-o ProxyCommand=none -o HostName=127.0.0.1 -p 2222";
  const output = await run(`templatecenter exec dev httpd -p 127.0.0.1:8000 -h /etc
      templatecenter port-forward dev 2222:22 > forwarding & forward=$!
      until [ -s forwarding ]; do sleep 0.2; done
      ssh ${direct} -f -D 127.0.0.1:1080 dev sleep 600
      curl -fsS --socks5 127.0.0.1:1080 http://127.0.0.1:8000/group; kill $forward`);
  expect(output).toContain("root:x:0:");
}

/** The sandbox stays awake during a silent session, and wakes for a new one. */
async function sleepAndWake(): Promise<void> {
  await startDev("--sleep-after 5s");
  const session = await openSession();
  await run("templatecenter run --name later --sleep-after 8s devbox");
  await awaitSleep("later");
  expect(await run("templatecenter sandbox info dev")).not.toContain("asleep");
  await session.finish();
  await awaitSleep("dev");
  expect(await run("ssh dev echo awake")).toBe("awake");
}

/** The sandbox keeps its session through a fork and a snapshot, and the fork takes connections. */
async function forkDuringSession(): Promise<void> {
  await startDev();
  const session = await openSession();
  const fork = await run("templatecenter sandbox fork dev 2> /dev/null");
  await run("templatecenter snapshot create dev");
  expect(await run(`ssh ${fork} hostname`)).toBe(fork);
  await session.finish();
}

/** The sandbox ends its session at a pause, and then says why it takes no connection. */
async function pauseDuringSession(): Promise<void> {
  const session = await openSession();
  await run("templatecenter sandbox pause dev");
  expect(await session.ended).toMatchObject({ exitCode: SSH_FAILED });
  expect(await getHosts().run("ssh dev true")).toMatchObject({
    exitCode: SSH_FAILED,
    output: expect.stringMatching(/^error: .* is PAUSED.*resume it/) as string,
  });
  await run("templatecenter sandbox resume dev");
  expect(await run("ssh dev echo resumed")).toBe("resumed");
}

/** The sandbox resumes for a connection if it has --auto-resume. */
async function resumeForConnection(): Promise<void> {
  await startDev("--auto-resume");
  await run("templatecenter sandbox pause dev");
  expect(await run("ssh dev echo resumed")).toBe("resumed");
}

/** The sandbox is reached by HTTPS with a token, also after a move to another node. */
async function connectByHttps(): Promise<void> {
  const folder = "/etc/templatecenter";
  await run(`openssl rand -hex 32 > ${folder}/token
      openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=sandboxes \\
        -addext subjectAltName=IP:10.0.0.1 -keyout ${folder}/key.pem -out ${folder}/cert.pem &&
      chmod 600 ${folder}/token ${folder}/key.pem && export NODE_EXTRA_CA_CERTS=${folder}/cert.pem`);
  await getHosts().write(
    `${folder}/config.toml`,
    `listen = "10.0.0.1:7330"
      api_token_file = "${folder}/token"
      tls_cert_file = "${folder}/cert.pem"
      tls_key_file = "${folder}/key.pem"`,
  );
  const beforeRestart = await openSession();
  await run("systemctl restart templatecenter");
  expect(await beforeRestart.ended).toMatchObject({ exitCode: SSH_FAILED });
  // Both hosts read this file, and the second one restarts when it joins.
  await run(`sed -i /^listen/d ${folder}/config.toml`);
  await run("templatecenter token create --role use > ~/.ssh/cluster-token");
  await run("templatecenter cluster token > join-token");
  await run("templatecenter cluster join - < join-token", 2);
  await run("until [ $(templatecenter cluster status | grep -c ALIVE) = 2 ]; do sleep 1; done");

  const remote = await findInPage(/ProxyCommand .*--server.*/);
  await run(`sed -i 's|ProxyCommand .*|${remote}|' ~/.ssh/config`);
  await startDev("--node host-1", /--server.*-token/.exec(remote)?.[0]);
  const beforeMove = await openSession(2);
  await run("templatecenter sandbox move dev host-2");
  expect(await beforeMove.ended).toMatchObject({ exitCode: SSH_FAILED });
  await run(
    "head -c 4000000 /dev/urandom > sent && rsync sent dev: && scp -q dev:sent back && cmp sent back",
    2,
  );
}

test(
  "the guide's commands work, and its sandbox does what the guide says",
  { timeout: scaled(900_000) },
  async () => {
    await checkPage(getHosts(), PAGE);
    await useTerminal();
    await forwardPorts();
    await sleepAndWake();
    await forkDuringSession();
    await pauseDuringSession();
    await resumeForConnection();
    await connectByHttps();
  },
);
