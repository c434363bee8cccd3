/** Tests builds of one node that reach the same result at the same time. */
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import {
  createStepBuilds,
  type StepBuildDeps,
  type StepBuildHooks,
} from "../../../../../src/daemon/control/builds/step-builds.ts";
import {
  KeyedLock,
  toCapabilities,
  type ArtifactRecord,
  type JobRecord,
} from "../../../../../src/domain/index.ts";
import { realClock, realRandom } from "../../../../support/http-app.ts";

const digest = "sha256:00";
const image_config = { entrypoint: [], cmd: [], env: [], exposed_ports: [], working_dir: "" };
const manifest = { sizeBytes: 1, chunkSizeBytes: 65_536, hashes: new Uint8Array(32) };

test("builds with equal results publish their artifact once", async () => {
  const artifacts = new Map<string, ArtifactRecord>();
  const published: string[] = [];
  const nothing = () => undefined;
  const deps = {
    clock: realClock,
    random: realRandom,
    driver: {
      capabilities: toCapabilities(["runsGuests"]),
      probe: nothing,
      versions: async () => ({ extra: {} }),
    },
    provenances: { sign: nothing },
    facts: { put: nothing },
    files: new KeyedLock(),
    listPackages: () => Promise.reject(new Error("not an ext4 file")),
    records: {
      update(
        _kind: string,
        id: string,
        change: (old?: ArtifactRecord) => ArtifactRecord | undefined,
      ) {
        const changed = change(artifacts.get(id));
        if (changed !== undefined) artifacts.set(id, changed);
        return artifacts.get(id);
      },
    },
    store: {
      find: () => ({ artifactId: "rfs-base", path: "/base", digest }),
      findDigest: () => ({ path: "/base" }),
      manifest: () => manifest,
      packages: nothing,
      async addSidecar(_digest: string, { artifact }: { artifact: ArtifactRecord }) {
        published.push(artifact.artifact_id);
        // The other build goes as far as it can meanwhile.
        await setImmediate();
      },
    },
  } as unknown as StepBuildDeps;
  const hooks = {
    signal: new AbortController().signal,
    say: nothing,
    enter: nothing,
    isAvailable: () => true,
    image: () => ({ artifact_id: "rfs-base", digest, image_config }),
  } as unknown as StepBuildHooks;
  const job = { build: { stages: [{ image: "debian", steps: [] }] } } as unknown as JobRecord;
  const builds = createStepBuilds(deps);
  const made = await Promise.all([builds.make(job, hooks), builds.make(job, hooks)]);
  expect(made.map(({ fresh }) => fresh).sort()).toEqual([false, true]);
  expect(published).toHaveLength(1);
  expect(made.map(({ artifact }) => artifact.artifact_id)).toEqual([...published, ...published]);
});
