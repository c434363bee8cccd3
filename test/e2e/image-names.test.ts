/** The names that one client gives to images, as the other clients read them. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";

const user = new DockerUser();
const { docker, own } = user;
const context = join(user.dir, "context");
let daemon: TestDaemon;
let baseId: string;

const listItems = async (path: string) => (await user.call("GET", path))["items"] as unknown[];
const writeDockerfile = (...lines: string[]) =>
  writeFileSync(join(context, "Dockerfile"), lines.join("\n"));
const build = async (options: string) =>
  (await own(`build -q --cpu 1000 --memory 160m ${options}`, context)).trim();
const run = async (name: string, script: string) =>
  (await own(`run --rm --cpus 1 --memory 160m ${name} sh -c`, script)).trim();

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  await cli(daemon, "tpl share web");
  await user.open(daemon);
  mkdirSync(context);
  writeDockerfile(
    `FROM ${BOX}`,
    "ENV WORD=base",
    'CMD ["sh","-c","echo started >>/starts; sleep 600"]',
  );
  baseId = await build("-t mybase:1");
}, scaled(300_000));
afterAll(async () => {
  await user.close();
  await daemon.remove();
});

/** Lists, searches and the page show the names of built and loaded images. */
async function listNames(): Promise<void> {
  expect((await own("images --format {{.Image}}")).split("\n")).toEqual(
    expect.arrayContaining(["mybase:1", BOX]),
  );
  expect(await own("images -q mybase")).toBe(`${baseId}\n`);
  expect(await listItems("/templates?text=mybase")).toMatchObject([{ template_id: baseId }]);
  expect(await docker("images --format {{.Repository}}:{{.Tag}}")).toBe(`mybase:1\n${BOX}`);
  await own("run -d --name first mybase:1");
  expect(await own("ps --format {{.Image}}")).toBe("mybase:1\n");
  const headers = { authorization: `Bearer ${user.token}` };
  const readPage = async (path: string) => (await fetch(daemon.url + path, { headers })).text();
  expect(await readPage("/ui/templates")).toContain(`title="${BOX}"`);
  expect(await readPage("/ui/sandboxes")).toContain("mybase:1");
  await own("rm -f first");
  // The name belongs to the project.
  expect((await daemon.cli(["tpl", "info", BOX])).stderr).toContain("not found");
}

/** FROM and COPY --from take these names, and FROM the name of a template. */
async function buildFromNames(): Promise<void> {
  writeDockerfile("FROM mybase:1", `COPY --from=${BOX} /data/index.html /$WORD`);
  await build("--on-demand -t child");
  expect(await run("child", "cat /base")).toBe("from the image");
  writeDockerfile("FROM web");
  const { template_id } = await user.call("GET", "/templates/web");
  expect(JSON.parse(await own("build --check", context))).toMatchObject({
    stages: [{ template: template_id }],
  });
}

/** Docker runs a booted template's image without the template's own command. */
async function runBootedImage(): Promise<void> {
  const script = "echo $WORD; test ! -e /starts";
  expect(await docker("run --name second mybase:1 sh -c", script)).toBe("base");
  expect(await docker("inspect -f {{.Image}} second")).toBe(
    await docker("inspect -f {{.Id}} mybase:1"),
  );
  const { length } = await listItems("/jobs");
  expect(await docker("run --rm mybase:1 sh -c", script)).toBe("base");
  expect(await listItems("/jobs")).toHaveLength(length);
  await docker("rm second");
}

/** All clients follow a name that one of them moves, and pruning spares booted templates. */
async function moveName(): Promise<void> {
  const id = await docker("inspect -f {{.Id}} mybase:1");
  writeDockerfile("FROM mybase:1", "ENV WORD=$WORD-docker");
  await docker("build -t mybase:1 context");
  expect(await run("mybase:1", "echo $WORD")).toBe("base-docker");
  await own("tag rollback mybase:1");
  await docker("image prune -af");
  expect(await docker("inspect -f {{.Id}} mybase:1")).toBe(id);
  expect(await docker("rmi mybase:1")).toContain("Deleted");
  expect(await own("images -q mybase")).toBe("");
}

/** `docker rmi` keeps a booted template whose --name equals its tag. */
async function removeEqualName(): Promise<void> {
  writeDockerfile("FROM web", 'CMD ["sleep","600"]');
  const id = await build("--name both -t both");
  expect(await docker("rmi both")).not.toContain("Deleted");
  expect(await user.call("GET", "/templates/both")).toMatchObject({ template_id: id });
}

test(
  "the command line and docker give, use, move and remove the same names",
  async () => {
    await listNames();
    await buildFromNames();
    await runBootedImage();
    await moveName();
    await removeEqualName();
  },
  scaled(600_000),
);
