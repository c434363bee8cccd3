/** Allow lists with aliases, the proxy, private networks, builds, and changes of the sandbox. */
import { execa } from "execa";
import { afterEach, beforeEach, expect, test } from "vitest";
import { operate } from "../support/customers.ts";
import { scaled } from "../support/time-scale.ts";
import {
  ADD_OTHER_HOST,
  ALLOWED,
  OTHER,
  RULES,
  download,
  sendBytes,
  useAllowListNode,
} from "./setup/allow-list-node.ts";

const MIRROR = "private.mirror.test";
const { web, daemon, namespace, run, sh, queries, listHosts } = await useAllowListNode({}, [
  "--guest-network-allow",
  `${MIRROR}:80`,
]);
const URL = `http://${ALLOWED}/`;
const PROBE = `${download(URL)}; ${download(URL, OTHER)}; ${download(`http://data.${OTHER}/`)}`;

const sendRequests = (to: string, ...hosts: string[]) =>
  sendBytes(
    `${to} 80`,
    Buffer.from(hosts.map((host) => `GET / HTTP/1.1\r\nHost: ${host}\r\n\r\n`).join("")),
  );

function expectOnlyAllowed(): void {
  expect(new Set(listHosts())).toEqual(new Set([ALLOWED]));
  expect(queries.join()).not.toContain("other");
}

async function expectRestricted(sandbox = "box"): Promise<void> {
  expect(await sh(`exec 2>&1; ${PROBE}`, sandbox)).toMatch(/^got .*403.*bad address/s);
  expectOnlyAllowed();
}

/** Returns the server's side of a download that the guest has begun in the background. */
async function beginDownload() {
  const response = new Promise<NodeJS.WritableStream>((resolve) =>
    web.handlers.set("/slow", (_request, stream) =>
      resolve(stream.writeHead(200, { "content-length": 8 })),
    ),
  );
  await sh(
    `busybox rm -f /done; (${download(`${URL}slow`)}; echo " $?"; : >/done) >/result 2>&1 &`,
  );
  (await response).write("head");
  return response;
}
const awaitDownload = () => sh("until [ -e /done ]; do busybox sleep 0.1; done; cat /result");

beforeEach(async () => {
  expect(await run(`sandbox run web --name box ${RULES}`)).toContain("sb-");
});
afterEach(() => run("rm -f box"));

test("a CNAME chain leads to the allowed site, and opens no site of its targets", async () => {
  const url = "http://chain.example.test/";
  expect(await sh(download(url))).toMatch(/^got /);
  expect(await sh(download(url, "second.cdn.test"))).toContain("403");
});

test("a resolver can query the target of a CNAME record itself", async () => {
  const lookUp = (name: string) => sh(`busybox nslookup -type=a ${name}`);
  expect(await lookUp("last.cdn.test")).toContain("NXDOMAIN");
  expect(await lookUp("alias.example.test")).toContain("last.cdn.test");
  expect(await lookUp("last.cdn.test")).toContain("11.0.0.3");
  expect(await sh(download("http://11.0.0.3/", "alias.example.test"))).toMatch(/^got /);
});

test("a resolver goes through its search domains until it has an allowed name", async () => {
  const search = `export LOCALDOMAIN='${OTHER} example.test' RES_OPTIONS=ndots:5`;
  for (const url of [URL, "http://www/"])
    expect(await sh(`${search}; ${download(url, ALLOWED)}`)).toMatch(/^got /);
  expectOnlyAllowed();
});

test("each request of a connection is judged, and the refusal follows the responses", async () => {
  expect(await sh(sendRequests(ALLOWED, ALLOWED, ALLOWED, OTHER))).toMatch(
    /200 OK.*200 OK.*403 Forbidden.*do not allow the site other.test$/s,
  );
  expectOnlyAllowed();
});

test("a download continues through a restart of the daemon, and the rules hold", async () => {
  const response = await beginDownload();
  await daemon.stop();
  await daemon.start();
  await expectRestricted();
  response.end("tail");
  expect(await awaitDownload()).toBe("headtail 0");
});

test("the rules hold in a fork, and after a pause", async () => {
  const fork = /sb-\w+/.exec(await run("sandbox fork box"))![0];
  await expectRestricted(fork);
  await run(`rm -f ${fork}`);
  for (const action of ["pause", "resume"])
    expect((await daemon.cli(["sandbox", action, "box"])).code).toBe(0);
  await expectRestricted();
});

test("the rules hold for the name server of a private network", async () => {
  await daemon.request("POST", "/v1/networks", { name: "inner" });
  expect(
    await run(`run -d --name member --network inner --name-server ${RULES} web sleep 999`),
  ).toContain("sb-");
  expect(await sh("cat /etc/resolv.conf", "member")).toContain("127.0.0.11");
  await expectRestricted("member");
  await run("rm -f member");
});

test("the rules hold for a build's steps", async () => {
  const { body } = await daemon.request("POST", "/v1/templates/build", {
    stages: [{ template: "web", steps: [{ type: "run", words: ["/bin/sh", "-c", PROBE] }] }],
    step_network: { allow_internet_access: false, allow_out: [ALLOWED] },
  });
  const jobId = String(body["job_id"]);
  expect(await daemon.ended(jobId)).toMatchObject({ status: "FAILED" });
  expect((await daemon.log(jobId)).join()).toMatch(/403 Forbidden.*bad address/s);
  expectOnlyAllowed();
});

test("a change of the rules ends a site's connection, although its address stays allowed", async () => {
  await sh(download("http://kept.example.test/"));
  await beginDownload();
  await run("sandbox network box --no-allow-internet-access --allow-out kept.example.test");
  expect(await awaitDownload()).toMatch(/ 1$/);
});

test("the proxy looks up no other name, and leads no unchecked connection to a domain", async () => {
  await run(`sandbox network box ${RULES} --allow-out 11.0.0.9`);
  await run("sandbox egress box --http", "deny denied.example.test");
  await expectRestricted();
  expect(await sh(sendRequests("11.0.0.9", OTHER))).toContain("allow no DNS query");
  expect(await sh(sendRequests("11.0.0.9", ALLOWED, OTHER))).toContain("is not an address of");
  expectOnlyAllowed();
});

test("10.0.2.3 allows all queries, and an address all its sites", async () => {
  await run(`sandbox network box ${RULES} --allow-out 10.0.2.3`);
  expect(await sh(`${download(URL)}; ${download(`http://${OTHER}/`)}`)).toContain("403");
  expect(queries.join()).toContain("other");
  await run("sandbox network box --no-allow-internet-access --allow-out 11.0.0.1");
  expect(await sh(download(URL))).toContain("bad address");
  expect(await sh(`${ADD_OTHER_HOST}; ${download(`http://${OTHER}/`)}`)).toMatch(/^got /);
});

test("a domain that the node allows opens no other site of that private server", async () => {
  await run("sandbox network box --open");
  expect(await sh(download(`http://${MIRROR}/`))).toMatch(/^got /);
  expect(await sh(download(`http://${MIRROR}/`, OTHER))).toContain("403");
});

test("a project's list of domains binds a sandbox, whose own list only narrows it", async () => {
  await run("tpl share web");
  await run(`project create acme ${RULES}`);
  const token = (await operate(daemon, "token create --project acme --role write")).trim();
  // Tokens count only over TCP, which the daemon has inside its namespace.
  const request = [
    "--header",
    `Authorization: Bearer ${token}`,
    "--header",
    "Content-Type: application/json",
    "--post-data",
    '{"template_id":"web"}',
  ];
  const { stdout } = await execa("ip", [
    "netns",
    "exec",
    namespace,
    "busybox",
    "wget",
    "-Y",
    "off",
    "-qO-",
    ...request,
    `${daemon.url}/v1/sandboxes`,
  ]);
  const { sandbox_id: id } = JSON.parse(stdout) as { sandbox_id: string };
  await expectRestricted(id);
  const poll = { timeout: scaled(30_000) };
  await expect
    .poll(() => run(`logs ${id}`), poll)
    .toMatch(/refused DNS for data\.other\.test: .*project/);

  const allow_out = [ALLOWED, OTHER, `*.${OTHER}`, "10.0.2.3"];
  await daemon.request("PUT", `/v1/sandboxes/${id}/network`, {
    allow_internet_access: false,
    allow_out,
  });
  expect(await sh(download(URL, "shop.example.test"), id)).toContain("403");
  await expectRestricted(id);

  await run(`project update acme --open-network --no-allow-internet-access --allow-out ${OTHER}`);
  await expect.poll(() => sh(download(`http://${OTHER}/`), id), poll).toMatch(/^got /);
  expect(await sh(download(URL), id)).toContain("bad address");
});
