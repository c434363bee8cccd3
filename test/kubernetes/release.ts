/** One installation of the chart, in a namespace of its own. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { scaled } from "../support/time-scale.ts";
import { REPOSITORY } from "./cluster/images.ts";
import { CHART, helm, kubectl, run, waitFor } from "./commands.ts";

export const NAME = "templatecenter";
export const toPod = (ordinal: number) => `${NAME}-${ordinal}`;

/** Lets several pods share this host. */
const SMALL = {
  image: { repository: REPOSITORY, tag: "latest" },
  resources: { requests: { cpu: "100m", memory: "256Mi" }, limits: { memory: "2Gi" } },
};
const SMALL_CONFIG = { sandbox_pool_size: 0, session_term: Math.round(scaled(8_000) / 1_000) };

export interface Values {
  [key: string]: unknown;
  config?: object;
}

interface Pod {
  metadata: { name: string; uid: string; deletionTimestamp?: string };
  status: {
    podIP: string;
    conditions?: { type: string; status: string; message?: string }[];
    containerStatuses?: { restartCount: number; ready: boolean }[];
  };
}

export interface NodeInfo {
  node_id: string;
  healthy: boolean;
  drained: boolean;
  guest_image_version: string;
  driver_detail: string;
  versions_extra: { accelerator?: string };
  isolation: { seccomp: boolean; landlock: number; lacks_ping?: boolean };
}

export class Release {
  readonly namespace: string;
  #values: Values = {};

  constructor(namespace: string) {
    this.namespace = namespace;
  }

  static async inNamespace(namespace: string, standard: string): Promise<Release> {
    await kubectl("create", "namespace", namespace);
    const release = new Release(namespace);
    await release.enforce(standard);
    return release;
  }

  async enforce(standard: string): Promise<void> {
    const label = `pod-security.kubernetes.io/enforce=${standard}`;
    await kubectl("label", "--overwrite", "namespace", this.namespace, label);
  }

  kubectl(...args: string[]): Promise<string> {
    return kubectl(`--namespace=${this.namespace}`, ...args);
  }

  /** Installs or upgrades. The values add to those of earlier calls. */
  apply(values: Values, ...flags: string[]): Promise<string> {
    const config = { ...SMALL_CONFIG, ...this.#values.config, ...values.config };
    this.#values = { ...SMALL, ...this.#values, ...values, config };
    const args = ["upgrade", "--install", NAME, CHART, `--namespace=${this.namespace}`, ...flags];
    return helm(args, this.#values);
  }

  async uninstall(): Promise<void> {
    await run("helm", ["uninstall", NAME, `--namespace=${this.namespace}`]);
    await this.waitForPods(0);
  }

  async scale(replicas: number): Promise<void> {
    await this.kubectl("scale", `statefulset/${NAME}`, `--replicas=${replicas}`);
    await this.waitForPods(replicas);
  }

  async listPods(): Promise<Pod[]> {
    return (JSON.parse(await this.kubectl("get", "pods", "-ojson")) as { items: Pod[] }).items;
  }

  /** Waits until there are exactly so many pods, all ready and of the current revision. */
  async waitForPods(count: number): Promise<void> {
    await waitFor(`${count} ready pods`, async () => {
      if (count > 0)
        await this.kubectl("rollout", "status", `statefulset/${NAME}`, "--timeout=10s");
      const pods = await this.listPods();
      const isReady = ({ metadata, status }: Pod) =>
        metadata.deletionTimestamp === undefined && status.containerStatuses?.[0]?.ready;
      return pods.length === count && pods.every(isReady);
    });
  }

  /** Changes when a pod is replaced or a container restarts. */
  async listStarts(): Promise<string[]> {
    return (await this.listPods()).map(
      ({ metadata, status }) => `${metadata.uid} ${status.containerStatuses![0]!.restartCount}`,
    );
  }

  /** Deletes a pod together with its volume, and waits for its successor's container. */
  async loseVolume(ordinal: number): Promise<void> {
    await this.kubectl("delete", "--wait=false", "pvc", `data-${toPod(ordinal)}`);
    await this.kubectl("delete", "pod", toPod(ordinal));
    await waitFor("the new daemon", () => this.cli(ordinal, "daemon status"));
  }

  listEvents(reason: string): Promise<string> {
    const messages = '-ojsonpath={range .items[*]}{.message}{"\\n"}{end}';
    return this.kubectl("get", "events", `--field-selector=reason=${reason}`, messages);
  }

  readSecret(key: string): Promise<string> {
    return this.kubectl(
      "get",
      "secret",
      NAME,
      `-ogo-template={{index .data "${key}" | base64decode}}`,
    );
  }

  shell(ordinal: number, script: string): Promise<string> {
    return this.kubectl("exec", toPod(ordinal), "--", "sh", "-ec", script);
  }

  cli(ordinal: number, words: string): Promise<string> {
    return this.shell(ordinal, `templatecenter ${words}`);
  }

  async json<T>(ordinal: number, words: string): Promise<T> {
    return JSON.parse(await this.cli(ordinal, `${words} --json`)) as T;
  }

  /** Waits until a pod has exactly the first pods as members, all up and none drained. */
  async waitForMembers(count: number, asked = 0): Promise<NodeInfo[]> {
    return waitFor(`${count} members`, async () => {
      const { items } = await this.json<{ items: NodeInfo[] }>(asked, "node list");
      assert.deepEqual(
        items.map(({ node_id, healthy, drained }) => [node_id, healthy, drained]).sort(),
        Array.from({ length: count }, (_, ordinal) => [toPod(ordinal), true, false]),
      );
      return items;
    });
  }

  /** Creates the template `demo`. */
  async createTemplate(): Promise<void> {
    if (!existsSync("demo")) await assembleDemoImage("demo");
    // Any node may work on the job.
    for (const { metadata } of await this.listPods()) {
      const unpack = `kubectl -n ${this.namespace} exec -i ${metadata.name} -- tar -x --no-same-owner -C /dev/shm`;
      await run("sh", ["-c", `tar -c --mode=a+rX demo | ${unpack}`]);
    }
    const size = "--writable-layer-size=64m --cpu=1000 --memory=128";
    await this.cli(
      0,
      `tpl create-from-image --image=oci:/dev/shm/demo:demo --name=demo ${size} --wait`,
    );
  }

  /** Starts a sandbox that has its name in its memory, and in a volume of that name. */
  async startSandbox(ordinal: number, name: string, flags = ""): Promise<void> {
    const node = `--node=${toPod(ordinal)}`;
    await this.cli(ordinal, `volume create ${name} --size=64m ${node}`);
    await this.cli(
      ordinal,
      `sandbox run demo --name=${name} --volume=${name}:/data ${node} ${flags}`,
    );
    await this.cli(
      ordinal,
      `exec ${name} sh -c 'echo ${name} >/dev/shm/note; echo ${name} >/data/note'`,
    );
  }

  /** Checks that the sandbox runs by itself with its memory and its volume, and returns its node. */
  async checkSandbox(name: string): Promise<string> {
    const nodeId = await waitFor(`the sandbox ${name}`, async () => {
      const found = await this.json<{ status: string; node_id: string }>(0, `sandbox info ${name}`);
      assert.equal(found.status, "RUNNING");
      return found.node_id;
    });
    // Without its cache, the guest must read the volume's disk.
    const script = "busybox sync; echo 1 >/proc/sys/vm/drop_caches; cat /dev/shm/note /data/note";
    assert.equal(await this.cli(0, `exec ${name} sh -c '${script}'`), `${name}\n${name}`);
    return nodeId;
  }
}
