/** Changes of secrets and rules, what roles may do, and E2B's SDK for secrets and volumes. */
import { beforeAll, expect, test } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { VALUE, requestFromGuest } from "../support/secret-server.ts";
import { cli } from "../support/web-cluster.ts";
import { attempt, daemon, keyRequest, sh, useSecretNode, web } from "./setup/secret-node.ts";

const createToken = async (flags: string) =>
  (JSON.parse(await cli(daemon, `token create ${flags} --json`)) as { token: string }).token;
const withSdk = async (body: string) =>
  evaluateSdk(body, {
    env: {
      E2B_API_KEY: await createToken("--role write --project acme"),
      E2B_API_URL: `${daemon.url}/e2b`,
      E2B_VOLUME_API_URL: `${daemon.url}/e2b`,
      E2B_SANDBOX_URL: daemon.url,
    },
  });

useSecretNode();

beforeAll(async () => {
  await cli(daemon, "project create acme");
  await daemon.request("PUT", "/v1/templates/web/sharing", { shared: true });
  // A resumed sandbox with a secret, and a denied request in its list.
  await attempt(`secret create api-key --host ${web.host}`, [], VALUE);
  await cli(
    daemon,
    "sandbox run web --name one --secret api-key --http",
    `deny ${web.host}/admin/*`,
  );
  expect(await sh(keyRequest)).toContain("got ****");
  await sh(requestFromGuest(web.port, "A: b", "/admin/users"));
  for (const step of ["pause", "resume"]) await cli(daemon, `sandbox ${step} one`);
});

test("a running sandbox gets a new value and new rules, also from the next daemon", async () => {
  await daemon.stop();
  await daemon.start();
  await attempt("secret update api-key", [], "second");
  await waitFor("the new value", async () => (await sh(keyRequest)).includes("got second"));
  expect(await attempt("sandbox requests one")).toContain("/admin/users");
  await attempt("sandbox egress one --http", [
    `allow GET ${web.host} Authorization: key \${secrets.api-key}`,
  ]);
  expect(await sh(keyRequest)).toContain("got key second");
  await cli(daemon, "secret rm api-key");
  await waitFor("the refusal", async () => (await sh(keyRequest)).includes("is deleted"));
});

test("E2B's SDK manages secrets, and names them in rules", async () => {
  const result = await withSdk(`
    const { secretId } = await sdk.Secret.create("Model", "first", { metadata: { a: "b" } });
    await sdk.Secret.create("other", "x");
    const info = await sdk.Secret.update(secretId, "${VALUE}");
    const rules = { "${web.host}": [{ transform: { headers: { Authorization: sdk.Secret.fill("model") } } }] };
    const sandbox = await sdk.Sandbox.create("web", { network: { rules } });
    const request = () => sandbox.commands.run(${JSON.stringify(keyRequest)}, { user: "root" });
    await request();
    await sandbox.updateNetwork({ rules: { "${web.host}": [] } });
    await request();
    const [pages, names] = [sdk.Secret.list({ limit: 1 }), []];
    while (pages.hasNext) names.push((await pages.nextItems()).map(({ name }) => name));
    await sandbox.kill();
    return [info, names.sort(), await sdk.Secret.destroy("other"), await sdk.Secret.exists("other")];`);
  expect(result).toMatchObject([
    { name: "model", version: 2, metadata: { a: "b" } },
    [["model"], ["other"]],
    true,
    false,
  ]);
  expect(web.seen.slice(-2).map(({ headers }) => headers.authorization)).toEqual([VALUE, ""]);
});

test("the role use chooses no host for a secret, and another owner has another authority", async () => {
  await attempt(`secret create own --host ${web.host}`, [], VALUE);
  const [write, use] = [
    await createToken("--role write --project acme"),
    await createToken("--role use --project acme"),
  ].map((token) => `--server ${daemon.url} --token ${token}`);
  await withSdk(`await sdk.Secret.create("unbound", "x")`);
  await attempt(`${write} secret create bound --host api.example.test`, [], VALUE);
  const run = (name: string) =>
    attempt(`${use} sandbox run web --name two --http`, [
      `allow ${web.host} Authorization: \${secrets.${name}}`,
    ]);
  expect(await run("own")).toContain("secret own not found");
  expect(await run("unbound")).toContain("needs the role write");
  await run("bound");
  expect(await attempt(`${use} exec two sh -c`, [keyRequest])).toContain("is not for this host");
  await attempt(`${write} sandbox egress two --http`, ["deny *"]);
  expect(await attempt(`${use} sandbox egress two --clear`)).toContain("needs the role write");
  await cli(daemon, "sandbox run web --name three --secret own");
  const [first, second] = await Promise.all(
    ["acme/two", "three"].map((name) => cli(daemon, `exec ${name} cat /dev/.trust/extra.pem`)),
  );
  expect(first).not.toBe(second);
  await cli(daemon, "rm -f acme/two three");
  for (const name of ["unbound", "bound"]) await cli(daemon, `secret rm acme/${name}`);
});

test("E2B's SDK reads and writes a volume's files, with a sandbox and without", async () => {
  const result = await withSdk(`
    const volume = await sdk.Volume.create("data");
    const failure = (call) => call.then(() => "none", (error) => error.name);
    await volume.makeDir("/a/b", { force: true, mode: 0o700, uid: 7 });
    await volume.writeFile("/a/note", "one");
    const read = await volume.readFile("../../a/note");
    const sandbox = await sdk.Sandbox.create("web", { volumeMounts: { "/data": volume } });
    const failures = [await failure(volume.writeFile("/a/note", "")), await failure(volume.makeDir("/x/y")), await failure(volume.readFile("/x"))];
    await volume.writeFile("/a/note", "two", { force: true });
    await volume.updateMetadata("/a/note", { mode: 0o600 });
    const inside = await sandbox.files.read("/data/a/note", { user: "root" });
    const listed = (await volume.list("/a")).map(({ path, type, mode, uid }) => [path, type, mode, uid].join());
    await sandbox.kill();
    await volume.remove("/a");
    const get = async (path) => (await fetch(process.env.E2B_API_URL + path, { headers: { authorization: "Bearer " + volume.token } })).status;
    return [read, inside, failures, listed, await volume.list("/"), await get("/volumes"), await get("/volumecontent/other/dir?path=/"), await sdk.Volume.destroy("data")];`);
  expect(result).toEqual([
    "one",
    "two",
    ["VolumeError", "VolumePathNotFoundError", "VolumePathNotFoundError"],
    ["/a/b,directory,448,7", "/a/note,file,384,0"],
    [],
    401,
    401,
    true,
  ]);
});
