import { describe, expect, it } from "vitest";
import {
  type ContainerImage,
  type ContainerOptions,
  parseVolumeModes,
  toContainerRequest,
} from "../../../../src/domain/core.ts";
import { runSandboxSchema } from "../../../../src/domain/index.ts";

const IMAGE: ContainerImage = {
  entrypoint: ["init"],
  cmd: ["serve"],
  exposed_ports: [80, 443],
  stop_signal: "SIGQUIT",
  health_check: { command: ["check"], retries: 2 },
  volumes: ["/data/", "cache", "/run", "/sys/fs/cgroup"],
};
const translate = (options: ContainerOptions, image: Partial<ContainerImage> = {}) =>
  runSandboxSchema.parse(
    toContainerRequest({ templateId: "t", image: { ...IMAGE, ...image } }, options),
  );

describe("the request of a container", () => {
  it("takes only the command from the image by default", () => {
    expect(translate({})).toEqual({
      template_id: "t",
      idle: true,
      main: { command: ["init", "serve"] },
    });
  });

  it("leaves a named template its own command", () => {
    expect(toContainerRequest({ templateId: "t" }, {})).toEqual({ template_id: "t" });
  });

  it.each<[ContainerOptions, string[] | undefined]>([
    [{ args: ["ls"] }, ["init", "ls"]],
    [{ entrypoint: ["sh"] }, ["sh"]],
    [{ entrypoint: [] }, ["serve"]],
    [{ entrypoint: [""], args: ["ls"] }, ["ls"]],
    [{ entrypoint: [""] }, undefined],
    [{ entrypoint: [""], defaultCommand: ["sh"] }, ["sh"]],
    [{ defaultCommand: ["sh"] }, ["init", "serve"]],
  ])("composes %j with the image's command", (options, command) => {
    expect(translate(options).main?.command).toEqual(command);
  });

  it("inherits STOPSIGNAL and HEALTHCHECK on request, unless options replace them", () => {
    const inherits = { inheritsStopSignal: true, inheritsHealthCheck: true };
    expect(translate({ ...inherits, healthCheck: { Retries: 5 } }).main).toMatchObject({
      stop_signal: 3,
      health_check: { command: ["check"], retries: 5 },
    });
    expect(
      translate({ ...inherits, stopSignal: "int", healthCheck: { Test: ["NONE"] } }).main,
    ).toEqual({ command: ["init", "serve"], stop_signal: 2 });
    expect(() => translate({ stopSignal: "SOON" })).toThrow("invalid stop signal: SOON");
  });

  it("publishes each exposed port once", () => {
    const chosen = { port: 80, host_port: 8_080 };
    expect(translate({ publishesAll: true, ports: [chosen] }).ports).toEqual([
      chosen,
      { port: 443 },
    ]);
  });

  it("prefers the chosen size to the project's, and asks for none if the template has it", () => {
    const size = { cpus: "1", memory: "256Mi" };
    expect(translate({ cpus: "2" }, size)).toMatchObject({ cpus: "2", memory: "256Mi" });
    expect(translate(size, { has_size: true })).toEqual(translate({}));
  });
});

describe("the volumes of a container", () => {
  const [data, logs] = [
    { name: "data", path: "/data" },
    { name: "logs", path: "/logs" },
  ];

  it("are exclusive, and have only the released fields, unless they are shared", () => {
    const { volumes, mounts } = translate({ volumes: [{ ...data, nocopy: true, create: {} }] });
    expect([volumes, mounts]).toEqual([[data], undefined]);
  });

  it("are filled when they are shared, except with nocopy", () => {
    const volumes = [data, { ...logs, nocopy: true }].map((volume) => ({ ...volume, share: true }));
    expect(translate({ volumes }).mounts).toEqual([
      { ...data, fill: true },
      { ...logs, fill: false },
    ]);
  });

  it("are never shared without being asked", () => {
    expect(() => translate({ volumes: [{ ...data, share: true }, logs] })).toThrow("share to logs");
  });

  it("include each declared folder that has no other mount", () => {
    const { mounts } = translate({
      volumes: [{ ...data, share: true }],
      anonymousVolumes: {
        paths: ["/own", "/x/../cache"],
        mountedPaths: ["/run/"],
        describe: (path) => ({ name: path.slice(1), path, share: true }),
      },
    });
    expect(mounts?.map(({ path }) => path)).toEqual(["/data", "/own", "/cache"]);
  });

  it("take docker's modes", () => {
    expect(parseVolumeModes("z,cached,rw")).toEqual({});
    expect(parseVolumeModes("ro,nocopy,share")).toEqual({
      read_only: true,
      nocopy: true,
      share: true,
    });
  });

  it.each(["shared", "", "ro,", "ro,rw"])("refuse the modes %j", (text) => {
    expect(() => parseVolumeModes(text)).toThrow("mode");
  });
});
