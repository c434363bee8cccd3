/** A secret's own rules on two nodes, changes of single rules, and the errors of both. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Client, type Sandbox, type Secret } from "../../src/client/library/index.ts";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { startMember } from "../support/guest-daemon.ts";
import { VALUE, requestFromGuest } from "../support/secret-server.ts";
import { cli } from "../support/web-cluster.ts";
import { attempt, daemon, memberEnv, useSecretNode, web } from "./setup/secret-node.ts";

const DENIED = "of the secret KEY denies";
let other: TestDaemon;
let secret: Secret;
let owner: Client;
let user: Client;
let agent: Sandbox;

const createToken = async (flags: string) =>
  (JSON.parse(await cli(daemon, `token create ${flags} --json`)) as { token: string }).token;
const connect = async (role: string) =>
  new Client({ server: daemon.url, token: await createToken(`--role ${role} --project acme`) });
const request = async (sandbox: Sandbox, path: string) =>
  (await sandbox.exec(requestFromGuest(web.port, "Authorization: $KEY", path))).stdout;
const egress = (...flags: string[]) => attempt("sandbox egress acme/agent", flags);

useSecretNode();

beforeAll(async () => {
  other = await startMember(daemon, "b", { env: memberEnv });
  await cli(daemon, "project create acme");
  await daemon.request("PUT", "/v1/templates/web/sharing", { shared: true });
  [owner, user] = [await connect("write"), await connect("use")];
  const rules = [`deny ${web.host}/second.git/*`];
  secret = await owner.createSecret("KEY", { value: VALUE, hosts: [web.host], rules });
  agent = await user.run("web", {
    name: "agent",
    idle: true,
    egress: { secrets: [{ name: "KEY" }] },
  });
  await attempt(`secret create KEY --host ${web.host}`, [], VALUE);
  await cli(daemon, "sandbox run web --name foreign --secret KEY");
});
afterAll(() => other.remove());

test("a secret's rules bind the role use, on every node and through simultaneous changes", async () => {
  await expect(
    user.getSecret("KEY").then((one) => one.update({ rules: [] })),
  ).rejects.toMatchObject({
    code: "forbidden",
  });
  const [fork] = await agent.fork();
  expect(await request(fork, "/first.git/a")).toContain("got ****");
  await fork.changeEgress({ add_rules: [`allow ${web.host} Authorization: \${secrets.KEY}`] });
  const { snapshot_id } = await owner.call("POST /v1/sandboxes/{id}/snapshots", {
    params: { id: fork.id },
    body: {},
  });
  const copy = await user.run(snapshot_id, {
    idle: true,
    egress: { rules: [{ action: "allow" }], replace: true },
  });
  for (const sandbox of [agent, fork, copy])
    expect(await request(sandbox, "/second.git/a")).toContain(DENIED);
  expect(web.seen.map(({ url }) => url)).toEqual(["/first.git/a"]);
  await Promise.all([fork.delete(), copy.delete()]);

  // New rules reach another node, and neither they nor a simultaneous value are lost.
  await cli(daemon, "sandbox move acme/agent b");
  await Promise.all([
    secret.update({ rules: ["deny */first.git/*"], replace_rules: true }),
    secret.update({ labels: { team: "a" } }),
    secret.update({ value: "second" }),
  ]);
  await waitFor("the new rule", async () =>
    (await request(agent, "/first.git/a")).includes(DENIED),
  );
  await waitFor("the new value", async () =>
    (await request(agent, "/second.git/a")).includes("got second"),
  );
  expect(await secret.info()).toMatchObject({
    labels: { team: "a" },
    rules: [{ path: "/first.git/*" }],
  });
  expect(await attempt("sandbox requests acme/agent")).toMatch(
    /403 .* KEY#1 .* deny \*\/first\.git\/\*\n/,
  );
  expect(await attempt("secret update acme/KEY --clear-http")).toContain(
    "removed the rule 'deny */first.git/*'",
  );
  await waitFor("the kept value", async () =>
    (await request(agent, "/first.git/a")).includes("got second"),
  );

  // A secret lists its project's sandboxes of all nodes, also those that name it in a header.

  await agent.changeEgress({ add_rules: [`allow ${web.host}/key X-Key: \${secrets.key}`] });
  expect(await secret.listSandboxes()).toMatchObject({
    items: [{ name: "agent", node_id: "b", variables: ["KEY"], in_header: true }],
  });
  expect(JSON.parse(await attempt("secret info KEY --json"))).toMatchObject({
    sandboxes: [{ name: "foreign", in_header: false }],
  });

  // Simultaneous additions keep each other and the headers, and removals are named.
  const denials = ["a", "b", "c", "d"].map((name) => `deny ${web.host}/${name}`);
  await Promise.all(
    denials.map((rule) =>
      owner.getSandbox("agent").then((one) => one.changeEgress({ add_rules: [rule] })),
    ),
  );
  expect((await agent.info()).egress?.rules).toHaveLength(5);
  await request(agent, "/key");
  expect(web.seen.at(-1)?.headers["x-key"]).toBe("second");
  await agent.changeEgress({ add_rules: ["deny PUT *"] });
  for (const change of [
    { remove_rules: denials },
    { add_rules: [`allow ${web.host}/a`] },
    { proxy: null },
  ])
    await expect(agent.changeEgress(change)).rejects.toMatchObject({ code: "forbidden" });
  expect(await agent.checkRequest("PUT", `https://${web.host}/x`)).toMatchObject({
    allowed: false,
    rule_text: "deny PUT *",
  });
  expect(await egress("--set-proxy", "http://me:word@localhost:1")).not.toContain("removed");
  expect(
    (await egress("--remove-http", "deny put *", "--remove-proxy")).match(/^removed .*/gm),
  ).toEqual(["removed the rule 'deny PUT *'", "removed the proxy http://me@localhost:1/"]);
  expect(await egress("--proxy", "http://localhost:1")).not.toContain("removed");
  expect(await egress("--http", "deny PUT *")).not.toContain("removed");
  expect((await egress("--clear")).match(/^removed the/gm)).toHaveLength(7);
});

test("the daemon refuses mistaken rules in every request that has rules", async () => {
  const rules = [{ action: "deny", methods: ["ALL"] }];
  const token = await createToken("--role admin");
  const start = { template_id: "web", egress: { rules } };
  for (const [method, path, body] of [
    ["POST", "/v1/sandboxes", start],
    ["POST", "/v1/sandbox-batches", { ...start, count: 2 }],
    ["PUT", "/v1/sandboxes/foreign/egress", { rules }],
    ["POST", "/v1/sandboxes/foreign/egress/changes", { add_rules: rules }],
    ["POST", "/v1/secrets", { name: "new", value: "a", hosts: [web.host], rules }],
    ["PUT", "/v1/secrets/KEY", { rules }],
  ] as const) {
    const response = await fetch(daemon.url + path, {
      method,
      headers: { "content-type": "application/json", authorization: `Bearer ${token}` },
      body: JSON.stringify(body),
    });
    expect(await response.text(), path).toContain("for all methods, write 'deny *'");
  }
});

test("errors name the flag, and no field of the API", async () => {
  for (const [line, last, input, expected] of [
    ["sandbox egress foreign --http", "deny POST", "", /--http .* write 'deny POST \*'/],
    ["sandbox egress foreign --remove-http", "deny *", "", /--remove-http names no rule/],
    ["sandbox egress foreign --set-proxy", "ftp://a", "", /--set-proxy must be http/],
    ["sandbox egress foreign --check GET", "localhost", "", /--check must have a URL/],
    ["secret update KEY --http", "deny a.test", "", /--http 'deny a.test' never applies/],
    ["secret update KEY --host", "a.test", "", /the value on standard input must be one line/],
    ["secret create a/b --host", "a/b", "v", /the argument <name> must .*--host must/s],
  ] as const) {
    const output = await attempt(line, [last], input);
    expect(output).toMatch(expected);
    expect(output).not.toMatch(/\/(rules|value|name|hosts|proxy|url)\b/);
  }
});
