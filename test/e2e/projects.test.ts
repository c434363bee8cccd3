/**
 * Two projects on one node with real guests: `owner` has one of everything, `other` asks for it.
 */
import { createHash } from "node:crypto";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { realClock } from "../../src/system/clock.ts";
import { realRandom } from "../../src/system/random.ts";
import { createUi } from "../../src/ui/index.ts";
import { buildExecutable } from "../support/build.ts";
import { waitFor, runCli, type Row, type TestDaemon } from "../support/daemon.ts";
import { createFakeService } from "../support/fake-http-service.ts";
import { FOREIGN_ROUTES, fillPath, type Placeholder } from "../support/foreign-routes.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { Customer, type Answer } from "../support/projects.ts";
import { openToAll, pageDeps, silentLog } from "../support/ui-site.ts";
import { startReceiver, type Receiver } from "../support/webhook-receiver.ts";

/** Part of every name and value that the owner chooses. */
const MARK = "zebra";
const PROJECT = `${MARK}-project`;
const SECRET = `${MARK}-password`;

let daemon: TestDaemon;
let receiver: Receiver;
let operator: Customer, owner: Customer, other: Customer;
let ownerEvents: Awaited<ReturnType<Customer["watch"]>>;
/** The events that `other` has got by stream and by webhook while the owner made its objects. */
let heardByOther: string;
/** The texts by which a request may name each of the owner's objects, the id first. */
let names: Record<Placeholder, readonly string[]>;
let ids: Record<Placeholder | "deleted", string>;

async function createObjects(): Promise<void> {
  const run = async (name: string) => {
    const request = { template_id: "web", name, env: { KEY: SECRET }, labels: { a: SECRET } };
    return String((await owner.json("POST", "/v1/sandboxes", request))["sandbox_id"]);
  };
  await owner.json("POST", "/v1/webhooks", { name: `${MARK}-hook`, url: receiver.url });
  await owner.json("POST", "/v1/volumes", { name: `${MARK}-volume` });
  await owner.json("POST", "/v1/networks", { name: `${MARK}-network` });
  await owner.json("POST", "/v1/secrets", { name: `${MARK}-key`, value: "v", hosts: [] });
  const upload = createHash("sha256").update(SECRET).digest("hex");
  await owner.json("PUT", `/v1/uploads/${upload}`, SECRET, { "content-type": "application/x-tar" });
  const [sandbox, deleted] = [await run(`${MARK}-box`), await run(`${MARK}-gone`)];
  await owner.json("DELETE", `/v1/sandboxes/${MARK}-gone`);
  const frozen = await owner.json("POST", `/v1/sandboxes/${MARK}-box/snapshots`, {
    display_name: `${MARK}-snapshot`,
    request_id: "taken",
  });
  const job = await owner.job("/v1/templates/commit", {
    sandbox_id: sandbox,
    display_name: `${MARK}-app`,
    request_id: "taken",
  });
  expect(job).toMatchObject({ status: "READY", project: PROJECT });
  await owner.json("PUT", `/v1/tags/${MARK}-tag`, { template_id: "web" });
  ids = {
    sandbox,
    deleted,
    upload,
    project: PROJECT,
    snapshot: String(frozen["snapshot_id"]),
    operation: String(frozen["operation_id"]),
    template: String(job["template_id"]),
    artifact: String(job["artifact_id"]),
    job: String(job["job_id"]),
    volume: `${MARK}-volume`,
    tag: `${MARK}-tag`,
    network: `${MARK}-network`,
    secret: `${MARK}-key`,
    webhook: `${MARK}-hook`,
  };
  const both = (name: string) => [name, `${PROJECT}/${name}`];
  names = {
    sandbox: [sandbox, ...both(`${MARK}-box`), deleted],
    // The owner's tag points to the shared template.
    template: [ids.template, ...both(`${MARK}-app`), `${PROJECT}/${ids.tag}`],
    volume: both(ids.volume),
    tag: both(ids.tag),
    network: both(ids.network),
    secret: both(ids.secret),
    webhook: both(ids.webhook),
    snapshot: [ids.snapshot, ...both(`${MARK}-snapshot`)],
    operation: [ids.operation],
    job: [ids.job],
    artifact: [ids.artifact],
    upload: [upload],
    project: [PROJECT],
  };
}

beforeAll(async () => {
  [{ daemon }, receiver] = await Promise.all([startWebDaemon(), startReceiver()]);
  operator = await Customer.operator(daemon);
  await operator.json("PUT", "/v1/templates/web/sharing", { shared: true });
  const private_addresses = [new URL(receiver.url).host];
  await operator.json("POST", "/v1/projects", { name: PROJECT, private_addresses });
  await operator.json("POST", "/v1/projects", { name: "other", private_addresses });
  owner = await operator.issue({ role: "write", project: PROJECT, name: `${MARK}-token` });
  other = await operator.issue({ role: "write", project: "other" });
  await other.json("POST", "/v1/webhooks", { name: "all", url: `${receiver.url}/other` });
  const otherEvents = await other.watch();
  ownerEvents = await owner.watch();
  await createObjects();

  // This failed build comes later than the owner's objects.
  await other.job("/v1/templates/from-image", {
    source_image_ref: "oci:/none",
    writable_layer_size: "64Mi",
  });
  await waitFor("an own event", () => otherEvents.text().includes('"project":"other"'));
  const hooks = () => receiver.requests.filter(({ path }) => path === "/other");
  await waitFor("an own delivery", () => hooks().length > 0);
  heardByOther = otherEvents.text() + JSON.stringify(hooks());
});

afterAll(async () => {
  receiver.close();
  await daemon.remove();
});

/** Returns what the response has of the owner's, although the request did not name it. */
function findLeaks(response: string, request = ""): string[] {
  const named = Object.values(names).flat();
  const echoed = named.filter((name) => decodeURIComponent(request).includes(name));
  const rest = echoed
    .flatMap((name) => [name, encodeURIComponent(name)])
    .sort((a, b) => b.length - a.length)
    .reduce((text, name) => text.replaceAll(name, ""), response);
  return [MARK, ...Object.values(ids)].filter((secret) => rest.includes(secret));
}

/** A text of the same form that names nothing. */
const unknown = (name: string): string => `${name.slice(0, -4)}0f0f`;

/** Replaces the placeholders by the names of that number. */
const substitute = (text: string, variant: number, change: (name: string) => string): string =>
  text.replaceAll(/\$([a-z]+)/g, (_all, kind: Placeholder) =>
    change(names[kind][variant] ?? ids[kind]),
  );

/** Numbers of the names by which the request's placeholders can be replaced. */
function listVariants(request: string): number[] {
  const kinds = [...request.matchAll(/\$([a-z]+)/g)].map(([, kind]) => kind as Placeholder);
  return [...Array(Math.max(1, ...kinds.map((kind) => names[kind].length))).keys()];
}

const MEDIA_TYPES = [
  [/uploads|import/, "application/x-tar"],
  [/./, "application/octet-stream"],
] as const;

function toRequest(route: string, row: (typeof FOREIGN_ROUTES)[string]["requests"][number]) {
  const [method = "", pattern = ""] = route.split(" ");
  const query = Object.entries(row.query ?? {}).map((pair) => pair.join("="));
  const path = fillPath(pattern, row.path) + (query.length === 0 ? "" : `?${query.join("&")}`);
  const isText = typeof row.body === "string";
  const body = isText ? row.body : JSON.stringify(row.body);
  const type = isText ? MEDIA_TYPES.find(([of]) => of.test(path))?.[1] : "application/json";
  const headers = { "x-request-id": "r-1", ...(body ? { "content-type": type ?? "" } : {}) };
  return {
    variants: listVariants(`${path} ${body}`),
    with: (variant: number, change = (name: string) => name): Parameters<Customer["open"]> => [
      method,
      substitute(path, variant, (name) => encodeURIComponent(change(name))),
      body && substitute(body, variant, change),
      headers,
    ],
  };
}

/** CubeMaster's routes report most errors in the body of a 200. */
const isSuccess = ({ status, text }: Answer): boolean =>
  status < 300 && !/"ret_code":(?!200\b)/.test(text);

describe("a token of another project", () => {
  it.each(Object.entries(FOREIGN_ROUTES))("learns nothing from %s", async (route, row) => {
    for (const given of row.requests) {
      const request = toRequest(route, given);
      for (const variant of request.variants) {
        const sent = request.with(variant);
        const answer = await other.send(...sent);
        const context = `${JSON.stringify(sent.slice(0, 3))}: ${answer.status} ${answer.text.slice(0, 400)}`;
        expect(
          findLeaks(answer.text, sent.filter((part) => typeof part === "string").join(" ")),
          context,
        ).toEqual([]);
        expect(isSuccess(answer), context).toBe(row.outcome === "filtered");
        if (row.outcome === "refused") {
          expect(answer.text, context).toMatch(/needs the role admin|concerns the whole cluster/);
        }
        if (row.outcome !== "hidden") continue;
        // A qualified name is invalid in some fields, whether or not it exists.
        if (variant === 0) expect(answer.text, context).toMatch(/not found|no node has/);
        const missing = await other.send(...request.with(variant, unknown));
        const withoutNames = (text: string) =>
          text.replaceAll(/[\w/-]*(zebra|[0-9a-f]{20})[\w/-]*/g, "");
        expect([answer.status, withoutNames(answer.text)], context).toEqual([
          missing.status,
          withoutNames(missing.text),
        ]);
      }
      if (row.outcome !== "hidden" || !route.startsWith("GET ")) continue;
      // The same request finds the object for its owner. HEAD saves the work of an export.
      const [method, path] = request.with(0);
      const own = await owner.send(path.endsWith("/export") ? "HEAD" : method, path);
      expect(isSuccess(own), `the owner's ${path}: ${own.text}`).toBe(!given.ownerFails);
    }
  });

  it("learns nothing from any page or form", async () => {
    const fake = createFakeService();
    const { routes } = createUi({
      ...pageDeps(fake),
      signIns: openToAll,
      version: "",
      clock: realClock,
      random: realRandom,
      log: silentLog,
    });
    const { csrf, headers } = await other.openSession();
    const pages = routes.filter(({ method, path }) => method !== "ALL" && !path.includes("assets"));
    expect(pages.length).toBeGreaterThan(80);
    for (const { method, path: pattern } of pages) {
      const filled = `/ui${fillPath(pattern)}`;
      const isOfOwner = filled.includes("$");
      for (const variant of listVariants(filled)) {
        const path = substitute(filled, variant, encodeURIComponent);
        const body = method === "GET" ? undefined : `csrf_token=${csrf}`;
        const { status, text } = await other.send(method, path, body, headers);
        expect(findLeaks(text, path), `${method} ${path}`).toEqual([]);
        expect(status, `${method} ${path}`).toBeLessThan(500);
        if (isOfOwner) expect(status, `${method} ${path}`).not.toBe(200);
      }
    }
  });

  it.each([8080, 49_983])("does not reach the port %d of a sandbox", async (port) => {
    const at = (caller: Customer, sandbox: string) =>
      daemon.fetch(daemon.url, port === 8080 ? "/health" : "/files?path=/etc/passwd", {
        headers: {
          "x-sandbox-id": sandbox,
          "x-sandbox-port": String(port),
          "x-sandbox-token": caller.token,
        },
      });
    for (const name of names.sandbox) {
      const response = await at(other, name);
      expect(response.status, name).toBeGreaterThanOrEqual(400);
      expect(findLeaks(await response.text(), name)).toEqual([]);
    }
    if (port === 8080) expect((await at(owner, `${MARK}-box`)).status).toBe(200);
  });

  // None of these requests has changed anything of the owner's.
  afterAll(async () => {
    expect(await owner.shell(`${MARK}-box`, "echo $KEY")).toBe(`${SECRET}\n`);
    expect(await owner.items("/v1/sandboxes")).toMatchObject([{ status: "RUNNING" }]);
    expect(await owner.items("/v1/snapshots")).toMatchObject([{ protected: false }]);
    expect(await owner.items("/v1/volumes")).toHaveLength(1);
    expect(await owner.items("/v1/webhooks")).toMatchObject([{ name: ids.webhook, attempts: 36 }]);
    expect(await owner.json("GET", `/v1/templates/${ids.template}`)).toMatchObject({
      display_name: `${MARK}-app`,
      status: "READY",
      protected: false,
    });
    expect((await owner.send("GET", `/v1/uploads/${ids.upload}/content`)).text).toBe(SECRET);
  });

  it("gets none of the events, by stream or by webhook, that the owner gets", async () => {
    await receiver.until(ids.deleted, "sandbox.deleted");
    await receiver.until(ids.template, "template.build_succeeded");
    for (const id of [ids.sandbox, ids.snapshot, ids.template, ids.job, ids.tag]) {
      expect(ownerEvents.text()).toContain(`"subject":"${id}"`);
    }
    expect(ownerEvents.text()).toMatch(new RegExp(`"sandbox_id":"${ids.deleted}","deleted":true`));
    expect(findLeaks(heardByOther)).toEqual([]);
  });
});

describe("a project", () => {
  // This project uses the owner's names, which would count as leaks in the responses to `other`.
  let neighbour: Customer;
  beforeAll(async () => {
    await operator.json("POST", "/v1/projects", { name: "neighbour" });
    neighbour = await operator.issue({ role: "write", project: "neighbour" });
  });

  it("sees its objects on the page, and no links to the cluster", async () => {
    const pages = {
      "/ui/sandboxes": `${MARK}-box`,
      [`/ui/sandboxes/${MARK}-box`]: ids.sandbox,
      "/ui/templates": `${MARK}-app`,
      [`/ui/templates/${MARK}-app`]: PROJECT,
      [`/ui/templates/${MARK}-app/delete`]: `${MARK}-app`,
      "/ui/templates/web": ids.snapshot,
      [`/ui/snapshots/${ids.snapshot}`]: `${MARK}-snapshot`,
      [`/ui/snapshots/${ids.snapshot}/delete`]: `${MARK}-snapshot`,
      [`/ui/jobs/${ids.job}`]: ids.job,
      "/ui/tags": ids.tag,
      "/ui/volumes": MARK,
      "/ui/webhooks": MARK,
      "/ui/graphs": `Use of ${PROJECT}`,
      [`/ui/projects/${PROJECT}`]: "Running sandboxes",
    };
    for (const [path, expected] of Object.entries(pages)) {
      const { status, text } = await owner.send("GET", path, undefined, { accept: "text/html" });
      expect([path, status, text.includes(expected)]).toEqual([path, 200, true]);
      expect(text).not.toContain('href="/ui/cluster"');
    }
  });

  it("has its name before the names of its objects, in the operator's commands", async () => {
    await owner.json("POST", `/v1/volumes/${ids.volume}/snapshots`, { name: "shown" });
    const paths = new Set(["sandboxes", "templates", "snapshots", "volumes", "tags", "webhooks"]);
    const commands: string[] = [];
    const listCommands = (text: string) =>
      [...text.matchAll(/data-copy="(templatecenter [^"]*)"/g)].map(([, command = ""]) => command);
    const isOfProject = (path: string) =>
      [PROJECT, ids.sandbox, ids.template, ids.snapshot].some((one) => path.includes(one));
    for (const path of paths) {
      const { text } = await operator.send("GET", `/ui/${path}`);
      commands.push(...listCommands(text));
      for (const [, link = ""] of text.matchAll(/<a\s[^>]*href="\/ui\/([^"?]*)"/g)) {
        if (isOfProject(link) && !/\/(files|log|use)\b/.test(link)) paths.add(link);
      }
    }
    // A form has a command only when its required inputs are filled in.
    const { csrf, headers } = await operator.openSession();
    const copy = `/ui/preview/${[...paths].find((path) => /shown\/copy$/.test(path))}`;
    const preview = await operator.send("POST", copy, `csrf_token=${csrf}&name=copy`, headers);
    commands.push(...listCommands(preview.text));
    expect(commands).toEqual(
      expect.arrayContaining([
        `templatecenter sandbox delete ${ids.sandbox}`,
        `templatecenter volume create copy --from ${PROJECT}/${ids.volume}:shown`,
        `templatecenter webhook delete ${PROJECT}/${ids.webhook}`,
        `templatecenter tag delete ${PROJECT}/${ids.tag}`,
      ]),
    );
    // The last word of a rename is the new name.
    const bareName = new RegExp(`^(?!.* rename ).* ${MARK}-(?!project)`);
    expect(commands.filter((command) => bareName.test(command))).toEqual([]);
    const move = await operator.send("GET", `/ui/tags/${PROJECT}%2F${ids.tag}/move`);
    expect(move.text).toContain(`templatecenter tag promote ${PROJECT}/${ids.tag} TEMPLATE`);
    const words = ["--data-dir", daemon.dataDir, "sandbox", "delete", MARK];
    const offered = await runCli(await buildExecutable(), ["__complete", ...words]);
    expect(offered.stdout).toMatch(new RegExp(`^${PROJECT}/${MARK}-box\\t.*\\n$`));
  });

  it("is told on the page which templates and tags it cannot change", async () => {
    const isMarked = async (caller: Customer, path: string) =>
      (await caller.send("GET", `/ui/${path}`)).text.includes("may use it but not change it");
    for (const list of ["templates", "tags"]) {
      expect(await isMarked(owner, `${list}/web`)).toBe(true);
      expect(await isMarked(owner, `${list}/${MARK}-app`)).toBe(false);
      expect(await isMarked(operator, `${list}/${PROJECT}%2F${MARK}-app`)).toBe(false);
    }
  });

  it("finds its snapshot by name, and the operator by PROJECT/NAME", async () => {
    const name = `${MARK}-snapshot`;
    const found = { snapshot_id: ids.snapshot };
    expect(await owner.json("GET", `/v1/snapshots/${name}`)).toMatchObject(found);
    expect(await operator.json("GET", `/v1/snapshots/${PROJECT}%2F${name}`)).toMatchObject(found);
    expect(await operator.code("DELETE", `/v1/snapshots/${name}`)).toBe("snapshot_not_found");
    const rollback = `/v1/sandboxes/${ids.sandbox}/rollback`;
    expect(await owner.json("POST", rollback, { snapshot_id: name })).toMatchObject(found);
  });

  it("gets only its own history", async () => {
    const running = async (caller: Customer) =>
      ((await caller.json("GET", "/v1/history"))["points"] as Row[]).at(-1)?.["sandboxes"];
    await expect.poll(() => running(owner)).toBe(1);
    await expect
      .poll(() => running(neighbour))
      .toBe((await neighbour.items("/v1/sandboxes")).length);
    for (const path of ["/v1/history", "/ui/graphs"]) {
      expect((await neighbour.send("GET", `${path}?project=${PROJECT}`)).status).toBe(404);
    }
  });

  it("has its own names, and keeps its sandboxes when its token is replaced", async () => {
    const first = await operator.issue({ role: "use", project: "neighbour", name: "first" });
    const name = `${MARK}-box`;
    await first.json("POST", "/v1/sandboxes", { template_id: "web", name, env: { KEY: "mine" } });
    await operator.json("DELETE", "/v1/tokens/first");
    const second = await operator.issue({ role: "use", project: "neighbour" });
    expect(await second.shell(name, "echo $KEY")).toBe("mine\n");
    expect(await operator.shell(`${PROJECT}/${name}`, "echo $KEY")).toBe(`${SECRET}\n`);
    expect(await operator.code("GET", `/v1/sandboxes/${name}`)).toBe("sandbox_not_found");
    const chosen = { template_id: "web", sandbox_id: ids.sandbox };
    expect(await second.code("POST", "/v1/sandboxes", chosen)).toBe("invalid_request");
    await second.json("DELETE", `/v1/sandboxes/${name}`);

    await owner.json("POST", `/v1/volumes/${ids.volume}/snapshots`, { name: "first" });
    for (const name of names.volume) {
      const copy = { name: "copy", from: `${name}:first` };
      expect(await neighbour.code("POST", "/v1/volumes", copy)).toBe("volume_not_found");
    }
    await neighbour.json("POST", "/v1/volumes", { name: ids.volume });
    await neighbour.json("DELETE", `/v1/volumes/${ids.volume}`);
    await neighbour.json("PUT", `/v1/tags/${MARK}-app`, { template_id: "web" });
    await neighbour.json("DELETE", `/v1/tags/${MARK}-app`);
    expect(await owner.code("GET", `/v1/volumes/${ids.volume}`)).toBe(200);
    const { template_id } = await owner.json("GET", `/v1/templates/${MARK}-app`);
    expect(template_id).toBe(ids.template);
  });

  it("runs but cannot change what is shared, until that is taken back", async () => {
    expect(await neighbour.code("DELETE", "/v1/templates/web")).toBe("forbidden");
    const shared = `${PROJECT}/${MARK}-app`;
    const path = `/v1/templates/${encodeURIComponent(shared)}`;
    expect((await daemon.cli(["tpl", "share", shared])).stdout).toContain("shared: yes");
    expect(await neighbour.json("GET", path)).toMatchObject({
      display_name: shared,
      origin_sandbox_id: "",
      parent_id: "",
    });
    const { sandbox_id } = await neighbour.json("POST", "/v1/sandboxes", { template_id: shared });
    expect(await neighbour.code("PUT", `${path}/sharing`, { shared: false })).toBe("forbidden");
    const inUse = await owner.send("DELETE", path);
    expect(inUse.text).toContain("outside of the project");
    expect(inUse.text + (await owner.send("GET", `${path}/why`)).text).not.toContain(sandbox_id);

    await owner.json("PUT", `${path}/sharing`, { shared: false });
    expect(await neighbour.code("GET", path)).toBe("template_not_found");
    expect(await neighbour.shell(String(sandbox_id), "echo still")).toBe("still\n");
    await neighbour.json("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
    const snapshot = `/v1/templates/${ids.snapshot}/sharing`;
    expect(await owner.code("PUT", snapshot, { shared: true })).toBe("invalid_request");
  });
});

describe("tokens with the role use and no project", () => {
  const VALUE = "value-of-bob";
  let alice: Customer, bob: Customer;
  let [box, snapshot, events] = ["", "", ""];

  beforeAll(async () => {
    alice = await operator.issue({ role: "use" });
    bob = await operator.issue({ role: "use" });
    const stream = await alice.watch();
    const request = { template_id: "web", name: "bob", env: { KEY: VALUE } };
    box = String((await bob.json("POST", "/v1/sandboxes", request))["sandbox_id"]);
    const done = await operator.json("POST", "/v1/sandboxes/bob/snapshots", {});
    snapshot = String(done["snapshot_id"]);
    await bob.json("DELETE", "/v1/sandboxes/bob");
    await waitFor("the deletion", () => stream.text().includes(`"${box}","deleted":true`));
    events = stream.text();
    await stream.close();
  });

  it("read the log of a deleted sandbox only if they started it", async () => {
    for (const name of [box, "bob"]) {
      expect(await alice.code("GET", `/v1/sandboxes/${name}/log`)).toBe("forbidden");
      expect(await bob.code("GET", `/v1/sandboxes/${name}/log`)).toBe(200);
    }
    expect(await bob.code("GET", `/v1/sandboxes/${ids.deleted}/log`)).toBe("forbidden");
    expect(await owner.code("GET", `/v1/sandboxes/${MARK}-gone/log`)).toBe(200);
  });

  it("see values only of their own snapshots and of templates that they may run", async () => {
    const readAll = async (caller: Customer, id: string): Promise<string[]> => {
      const preview = { annotations: { "cube.master.appsnapshot.template.id": id } };
      const answers = await Promise.all([
        caller.send("GET", `/v1/templates/${id}/request`),
        caller.send("GET", `/v1/templates/${id}?include_request=true`),
        caller.send("POST", `/v1/templates/${id}/render`, {}),
        caller.send("POST", "/v1/resolve", { template_id: id }),
        caller.send("GET", `/cube/template?template_id=${id}&include_request=true`),
        caller.send("POST", "/cube/sandbox/preview", preview),
        ...(id.startsWith("snap-") ? ["/v1/snapshots", "/cube/snapshot"] : []).map((path) =>
          caller.send("GET", `${path}/${id}?include_request=true`),
        ),
      ]);
      return answers.map(({ text }) => text);
    };
    const expectValue = async (caller: Customer, id: string, value: string, isShown: boolean) => {
      for (const text of await readAll(caller, id)) {
        expect(text).toContain("KEY");
        expect(text.includes(value), text).toBe(isShown);
      }
    };
    await expectValue(bob, snapshot, VALUE, true);
    await expectValue(alice, snapshot, VALUE, false);
    expect(events).toContain('"key":"KEY"');
    expect(events).not.toContain(VALUE);

    const inProject = { role: "use", project: PROJECT };
    const limited = await operator.issue({ ...inProject, templates: ["web"] });
    const allowed = await operator.issue({ ...inProject, templates: [`${MARK}-*`] });
    await expectValue(allowed, ids.template, SECRET, true);
    await expectValue(limited, ids.template, SECRET, false);
    await expectValue(alice, ids.template, SECRET, false);
  });

  it("do not run what a project has not shared", async () => {
    for (const template_id of [ids.template, ids.snapshot]) {
      expect(await alice.code("POST", "/v1/sandboxes", { template_id })).toBe("forbidden");
    }
  });
});
