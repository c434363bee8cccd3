/** A node that counts usage over a real catalog, with a clock that the test moves. */
import { readBackup } from "../../../../../src/daemon/control/backups/read.ts";
import { captureRecords, writeBackup } from "../../../../../src/daemon/control/backups/write.ts";
import { createEventHub } from "../../../../../src/daemon/control/records/events.ts";
import { Ledger } from "../../../../../src/daemon/control/usage/ledger.ts";
import { UsageMeter } from "../../../../../src/daemon/control/usage/usage-meter.ts";
import {
  createUsageReports,
  type UsageReportDeps,
} from "../../../../../src/daemon/control/usage/usage-reports.ts";
import type { SandboxInfo, UsageRequest } from "../../../../../src/domain/index.ts";
import { openCatalog } from "../../../../../src/storage/index.ts";
import { HEADER } from "../../../../support/backup.ts";
import { realRandom as random } from "../../../../support/http-app.ts";
import { manualClock, memoryDatabase, recordedLog } from "../../../../support/storage.ts";

export const BEGIN = Date.parse("2026-01-31T23:30:00Z");
export type Handler = (peer: string, body: Uint8Array) => Promise<Uint8Array>;

export async function makeHost(self = "a", members = new Map<string, Handler>()) {
  const clock = manualClock(BEGIN);
  const host = {
    elapsed: 0,
    disk: {} as Record<string, number>,
    sent: 0,
    sandboxes: [] as SandboxInfo[],
  };
  clock.monotonic = () => host.elapsed;
  const log = recordedLog();
  const database = memoryDatabase();
  const catalog = await openCatalog({
    dir: "unused",
    log,
    clock,
    openDatabase: async () => database,
  });
  /** Starts a daemon. One that was started before counts as killed. */
  const boot = async () => {
    const hub = createEventHub(clock, random);
    const ledger = new Ledger(catalog, clock);
    const meter = new UsageMeter({
      catalog,
      ledger,
      hub,
      clock,
      random,
      log,
      driver: {
        takeTraffic: async () => ({ network: { sentBytes: host.sent, receivedBytes: 0 } }),
        takeChangedTraffic: async () =>
          host.sandboxes.map(({ sandbox_id: sandboxId, pid }) => ({
            sandboxId,
            pid,
            network: { sentBytes: host.sent, receivedBytes: 0 },
          })),
      },
      listSandboxes: () => host.sandboxes,
      measureDisk: async () => ({ own: host.disk, shared: {} }),
      isAlone: () => true,
    });
    await meter.start();
    const reports = createUsageReports({
      catalog,
      ledger,
      meter,
      clock,
      random,
      isUp: () => true,
      members: {
        self,
        others: () => [...members.keys()].filter((one) => one !== self),
        findPeer: String,
      },
      transport: {
        handle: (_protocol: string, handler: Handler) => members.set(self, handler),
        request: (to: string, _protocol: string, body: Uint8Array) => members.get(to)!(self, body),
      },
    } as unknown as UsageReportDeps);
    const set = (status: SandboxInfo["status"], project = "acme", more = {}) => {
      const created_at = new Date(clock.now()).toISOString();
      const info = {
        sandbox_id: project,
        project,
        status,
        created_at,
        pid: 7,
        cpu_count: 2,
        memory_mib: 100,
        ...more,
      };
      host.sandboxes = [info as SandboxInfo];
      hub.publish("sandbox", project, status === "DELETED" ? { deleted: true } : info);
    };
    const items = async (request: UsageRequest = {}) =>
      (await reports.report({ since: "2026-01-01", ...request })).items;
    return { meter, ledger, reports, set, items };
  };
  const pass = (seconds: number) => {
    host.elapsed += seconds * 1_000;
    clock.time += seconds * 1_000;
  };
  return { host, clock, catalog, boot, pass, ...(await boot()) };
}

export type Host = Awaited<ReturnType<typeof makeHost>>;

export const backUp = ({ reports }: Host) =>
  readBackup(
    writeBackup({
      isWanted: async () => false,
      header: { ...HEADER, files: "none" },
      records: captureRecords({ list: () => [] }),
      readUsage: (warnings) => reports.history(warnings),
      open: () => Promise.reject(new Error("the backup has no files")),
    }),
  );
