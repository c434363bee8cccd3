/** The part of the composition root that starts this node's sandboxes, with their volumes and networks. */
import { findConcurrency, type TemplateService } from "../../domain/index.ts";
import { AutoStarts } from "../control/lifecycle/auto-starts.ts";
import { createGuests } from "../control/lifecycle/guests.ts";
import { ContainerVolumes } from "../control/lifecycle/folder-volumes/container-volumes.ts";
import { StartSources } from "../control/lifecycle/start-sources.ts";
import { SandboxStarts } from "../control/lifecycle/starts.ts";
import { startVolumeGuest } from "../control/lifecycle/volume-guest.ts";
import { CopiedVolumes } from "../control/mounts/copied-volumes.ts";
import { CreatedVolumes } from "../control/mounts/created-volumes.ts";
import { ServedMounts } from "../control/mounts/served-mounts.ts";
import { StartDisks } from "../control/mounts/start-disks.ts";
import { VolumeCleanup } from "../control/mounts/volume-cleanup.ts";
import { VolumeServer } from "../control/mounts/volume-server.ts";
import { NetworkMembers } from "../control/networks/network-members.ts";
import { PacketSwitch } from "../control/networks/packet-switch.ts";
import type { Durability } from "../control/ownership/copies/durability.ts";
import type { Moves } from "../control/ownership/moves/moves.ts";
import { AutoDelete } from "../control/sandboxes/background/auto-delete.ts";
import { HealthChecks } from "../control/sandboxes/background/health-checks.ts";
import { GuestCommands } from "../control/sandboxes/guest-commands.ts";
import { stopAll } from "../../system/work/work-queues.ts";
import { usableCores } from "../../system/processes/own-limits.ts";
import type { Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";

interface LifecycleDeps {
  readonly templates: TemplateService;
  readonly moves: Moves;
  readonly durability: Durability;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export type Lifecycle = ReturnType<typeof createLifecycle>;

export function createLifecycle(state: State, runtime: Runtime, given: LifecycleDeps) {
  const { imageSupply, projectSuspensions, log, clock, random, nodeId, queues } = state;
  const { catalog, records, facts, hub, transport, members, nodes, isInTouch } = state;
  const { readNodeCertificates, volumes, inventory, projects, quotas } = state;
  const { sandboxes, replicas, sandboxRpc, volumeService, cleanupPlans } = runtime;
  const { leases, diskHolders, driver, forwarder, egress } = runtime;
  const { templates, moves, refuseWhenDraining } = given;
  const { absentDeletions, wasDeleted } = given.durability;
  const packets = new PacketSwitch({
    clock,
    nodeId,
    queues,
    catalog,
    records,
    hub,
    transport,
    members,
    nodes,
    sandboxes,
    driver,
    forwarder,
  });
  const networkMembers = new NetworkMembers({
    clock,
    nodeId,
    queues,
    catalog,
    records,
    hub,
    transport,
    members,
    nodes,
    isInTouch,
    sandboxes,
    sandboxRpc,
    packets,
  });
  // The one recursion: a start mounts a served volume, whose server may start a temporary guest.
  const openVolume = (key: string, endServer?: () => Promise<void>) =>
    diskHolders.open(
      key,
      () => startVolumeGuest({ random, nodes, templates, starts }, key),
      endServer,
    );
  const volumeServer = new VolumeServer({ clock, diskHolders, openVolume });
  const servedMounts = new ServedMounts({
    projectSuspensions,
    log: log.child({ module: "mounts" }),
    clock,
    queues,
    hub,
    transport,
    members,
    nodes,
    sandboxes,
    volumeService,
    driver,
    server: volumeServer,
  });
  const commands = new GuestCommands({
    readNodeCertificates,
    sandboxes,
    driver,
    packets,
    servedMounts,
  });
  const createdVolumes = new CreatedVolumes({ quotas, volumeService, cleanupPlans });
  const newGuestSubnet = driver.name === "qemu" ? state.config.guest_subnet : undefined;
  const starts: SandboxStarts = new SandboxStarts({
    projectSuspensions,
    log: log.child({ module: "sandboxes" }),
    clock,
    queues,
    sandboxes,
    sandboxRpc,
    volumeService,
    leases,
    wasDeleted,
    sources: new StartSources({
      imageSupply,
      nodeId,
      catalog,
      records,
      facts,
      projects,
      replicas,
      volumeService,
      egress,
      templates,
      refuseWhenDraining,
      newGuestSubnet,
    }),
    createdVolumes,
    copiedVolumes: new CopiedVolumes({ random, volumes, volumeService, cleanupPlans, driver }),
    disks: new StartDisks({
      log: log.child({ module: "mounts" }),
      volumes,
      sandboxes,
      volumeService,
      leases,
      diskHolders,
      moves,
    }),
    servedMounts,
    networkMembers,
    packets,
    commands,
  });
  const containerVolumes = new ContainerVolumes({
    transport,
    members,
    volumes,
    inventory,
    quotas,
    sandboxes,
    sandboxRpc,
    volumeService,
    createdVolumes,
    starts,
  });
  const cleanup = new VolumeCleanup({
    random,
    queues,
    transport,
    members,
    sandboxes,
    volumeService,
    cleanupPlans,
    absentDeletions,
  });
  const healthChecks = new HealthChecks({ clock, queues, hub, sandboxes, commands });
  const autoDelete = new AutoDelete({
    projectSuspensions,
    clock,
    queues,
    hub,
    async awaitSuspensions({ status }) {
      await given.durability.awaitChanges();
      // Another node may have cut the client off, for a suspension that this node has yet to learn.
      if (status !== "STOPPED") await state.catchUp();
    },
    sandboxes: {
      list: (ids) => sandboxes.list(ids),
      update: (id, change) => sandboxes.update(id, change),
      remove: containerVolumes.remove,
    },
  });
  const autoStarts = new AutoStarts({
    projectSuspensions,
    log: log.child({ module: "sandboxes" }),
    clock,
    queues,
    sandboxes,
    wasDeleted,
    starts,
    containerVolumes,
    concurrency: findConcurrency(usableCores()).autoStarts,
  });
  return {
    starts,
    packets,
    networkMembers,
    volumeServer,
    containerVolumes,
    guests: createGuests({
      clock,
      sandboxes,
      driver,
      starts,
      containerVolumes,
      commands,
      packets,
      healthChecks,
      autoDelete,
      openVolume,
    }),
    listUnresumed: autoStarts.listUnresumed,
    /** Starts the background work. Call this when the node can start sandboxes. */
    start(opened: Closers): void {
      opened.push(packets.start(), servedMounts.start(), networkMembers.start());
      const queues = [
        ...[cleanup.queue, leases.queue].map((queue) => queue.start()),
        autoDelete.start(),
        healthChecks.start(),
        starts.watch(),
        ...autoStarts.watch(),
      ];
      // The runs may be waiting for the lock of a sandbox, and the next daemon repeats them.
      opened.push(async () => void stopAll(queues));
      sandboxes.continueWaiting();
      sandboxes.keepStandby();
    },
  };
}
