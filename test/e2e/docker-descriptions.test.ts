/** What docker's clients learn about containers agrees with what the containers see. */
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import { beforeAll, expect, test } from "vitest";
import { CURRENT_CLIENTS, BOX, DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
user.program = `${CURRENT_CLIENTS}/docker`;
const { docker, expectFailure } = user;
const MAC = "02:42:ac:11:00:0a";
const READ_MAC = "cat /sys/class/net/eth0/address";

async function send(method: string, path: string, body?: object) {
  const sent = request({ socketPath: user.socket, method, path }).end(JSON.stringify(body));
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  const result = await text(response);
  expect(response.statusCode, result).toBeLessThan(300);
  return result;
}
const get = async <Body = Record<string, unknown>>(path: string) =>
  JSON.parse(await send("GET", path)) as Body;

async function createExec(container: string, Cmd: string[]) {
  const created = await send("POST", `/containers/${container}/exec`, { Cmd, AttachStdout: true });
  return `/exec/${(JSON.parse(created) as { Id: string }).Id}`;
}

useDockerNode(user);
beforeAll(async () => {
  await docker("network create --subnet 203.0.113.0/24 public");
  await docker("network create --subnet 10.0.0.0/8 large");
  await docker(
    `run -d --name web --network public --ip 203.0.113.9 --mac-address ${MAC} -p 80 -m 64m --pids-limit 50 --annotation team=red ${BOX} httpd -f -h /data`,
  );
  await docker(`run -d --name db -e WORD=secret -e OTHER=1 --expose 5432 --expose 53/udp ${BOX}`);
});

test("endpoints have their true addresses, also in public and large subnets", async () => {
  await docker("network connect --ip 10.200.0.9 --driver-opt a=b large web");
  expect(await get("/containers/web/json")).toMatchObject({
    HostConfig: { Annotations: { team: "red" } },
    NetworkSettings: {
      Networks: {
        public: {
          Gateway: "203.0.113.1",
          MacAddress: MAC,
          IPAMConfig: { IPv4Address: "203.0.113.9" },
        },
        large: {
          Gateway: "10.0.0.1",
          MacAddress: "",
          IPAMConfig: { IPv4Address: "10.200.0.9" },
          DriverOpts: { a: "b" },
        },
      },
    },
  });
  expect(await docker(`exec web ${READ_MAC}`)).toBe(MAC);
  expect(await get("/containers/db/json")).toMatchObject({
    NetworkSettings: { MacAddress: await docker(`exec db ${READ_MAC}`) },
  });
  const fetchBoth = "busybox wget -qO- 203.0.113.9 10.200.0.9";
  expect(await docker(`run --rm --network large --network public ${BOX} ${fetchBoth}`)).toBe(
    "from the image\nfrom the image",
  );
  const [address = ""] = (await docker("port web 80")).split("\n");
  expect(await (await fetch(`http://${address}`)).text()).toBe("from the image\n");
  await docker("network disconnect large web");
  await docker("network connect large web");
  expect(await get("/containers/web/json")).toMatchObject({
    NetworkSettings: { Networks: { large: { IPAMConfig: null } } },
  });
  await expectFailure(`create --mac-address 01:00:00:00:00:01 ${BOX}`, 1, "unicast");
  await expectFailure(`create --network container:web ${BOX}`, 1, "--allow-out");
});

test("stats, top and sizes describe the container", async () => {
  expect(await docker("stats --no-stream web --format", "{{.MemUsage}} {{.PIDs}}")).toMatch(
    /^[1-9][\d.]*[KM]iB \/ 64MiB 1$/,
  );
  const [titles, ...rows] = (await docker("top db aux")).replaceAll(/ +/g, " ").split("\n");
  expect(titles).toBe("USER PID %CPU %MEM VSZ RSS TTY STAT START TIME COMMAND");
  const size = /VmSize:\s+(\d+)/.exec(await docker("exec db cat /proc/1/status"))![1]!;
  expect(rows).toEqual([
    expect.stringMatching(`^\\w+ 1 [\\d.]+ [\\d.]+ ${size} \\d+ \\? S \\d+:\\d+ 0:0\\d sleep 600$`),
  ]);
  expect(await get("/containers/db/top?ps_args=-eo+pid,comm")).toEqual({
    Titles: ["PID", "COMMAND"],
    Processes: [["1", "sleep"]],
  });
  await expectFailure("top db -o wchan", 1, 'the column "wchan"');

  await docker("exec db busybox dd if=/bin/busybox of=/copy bs=1M count=1 conv=fsync");
  const [listed] = await get<Record<string, number>[]>("/containers/json?size=1");
  for (const sizes of [listed!, await get("/containers/db/json?size=1")]) {
    expect(sizes["SizeRw"]).toBeGreaterThan(2 ** 20);
    expect(sizes["SizeRootFs"]).toBeGreaterThan(Number(sizes["SizeRw"]));
  }
});

test("an exec sees the first steps of the command, and runs only once", async () => {
  await docker(`create --name first ${BOX} sh -c`, "/bin/cat /data/index.html >/early; sleep 600");
  await send("POST", "/containers/first/start");
  const exec = await createExec("first", ["cat", "/early"]);
  expect(await send("POST", `${exec}/start`, { Tty: true })).toBe("from the image\n");
  expect(await send("POST", `${exec}/start`, { Tty: true })).toContain("has already run");
  expect(await get(`${exec}/json`)).toMatchObject({ ExitCode: 0 });
  await docker("rm -f first");
});

test("a link sets variables, whose values stay out of inspect and of a commit", async () => {
  const script = "busybox env; busybox grep my-db /etc/hosts";
  const lines = (
    await docker(`run --name app --link db:my-db -e MY_DB_ENV_OTHER=2 ${BOX} sh -c`, script)
  ).split("\n");
  const [address = ""] = lines.at(-1)!.split("\t");
  expect(lines).toEqual(
    expect.arrayContaining([
      "MY_DB_NAME=/app/my-db",
      "MY_DB_ENV_WORD=secret",
      "MY_DB_ENV_OTHER=2",
      `MY_DB_PORT=tcp://${address}:5432`,
      `MY_DB_PORT_53_UDP_ADDR=${address}`,
    ]),
  );
  await docker("commit app saved");
  expect(await docker("inspect -f {{.Config.Env}} app saved")).not.toContain("secret");
  expect(await get("/images/saved/json")).toMatchObject({
    Parent: await docker(`inspect -f {{.Id}} ${BOX}`),
  });
});

test("requests for containers, volumes and images have their events", async () => {
  const since = Date.now() / 1_000;
  const list = async (filter: string, format = "{{.Action}}") =>
    (
      await docker(
        `events --since ${since} --until ${Date.now() / 1_000} -f ${filter} --format ${format}`,
      )
    ).split("\n");
  await docker(`tag ${BOX} other`);
  await docker("run -d --name seen -v kept:/kept -v /anonymous other");
  await user.attempt("exec seen sh -c", ["exit 3"]);
  await docker("kill -s USR1 seen");
  await docker("stop -t 0 seen");
  await docker("rm -v seen");
  await docker("volume rm kept");
  await docker("rmi other");
  expect(await list("container=seen")).toEqual([
    "create",
    "start",
    "exec_create: sh -c exit 3",
    "exec_start: sh -c exit 3",
    "exec_die",
    "kill",
    "kill",
    "die",
    "stop",
    "destroy",
  ]);
  expect(await list("event=exec_die", "{{.Actor.Attributes.exitCode}}")).toEqual(["3"]);
  expect(await list("event=kill", "{{.Actor.Attributes.signal}}")).toEqual(["10", "15"]);
  expect(await list("volume=kept")).toEqual(["create", "mount", "unmount", "destroy"]);
  await expect.poll(() => list("type=volume"), { timeout: scaled(20_000) }).toHaveLength(8);
  expect(await list("type=image")).toEqual(["tag", "untag"]);
  expect(await list("type=image -f image=other", "{{.Actor.Attributes.name}}")).toEqual([
    "other:latest",
  ]);
});

test("the engine names its parts, and keeps its id across a restart", async () => {
  expect(await docker("version")).toMatch(/Engine:[^]*Node\.js v[^]*templatecenter:/);
  await expectFailure("swarm leave -f", 1, "not part of a swarm");
  const { ID } = await get("/info");
  expect(ID).toMatch(/^[0-9a-f-]{36}$/);
  await user.killApi();
  await user.startApi();
  expect(await get("/info")).toMatchObject({ ID, SecurityOptions: [] });
});
