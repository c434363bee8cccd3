/**
 * Assembles a cluster member: membership, agreement on records, replication, leaderships, and
 * distribution of artifacts. A node outside of a cluster runs the same parts without a transport.
 * It is its own quorum and decides everything at once.
 */
import { createHash } from "node:crypto";
import type { AppError, Catalog, Clock, Entry, Holding, Log, Random } from "../domain/index.ts";
import { createAdmission, type Admission } from "./members/admission.ts";
import { createMaintenance } from "./maintenance.ts";
import { createElections } from "./leaders/leaders.ts";
import { createRemoveDownMember, type RemoveDownMember } from "./members/down-members.ts";
import { createLiveness, type Downtimes, type Reachability } from "./members/liveness.ts";
import { createMembers } from "./members/members.ts";
import type {
  Elections,
  Liveness,
  Members,
  Registers,
  Replication,
  Swarm,
  Transport,
} from "./ports/ports.ts";
import { suspendUntilVerified } from "./identity-check.ts";
import type { VoteGate } from "./registers/gate.ts";
import { createRegisters } from "./registers/registers.ts";
import { recoveryNeeds } from "./registers/restored.ts";
import { createReplication } from "./sync/index.ts";
import type { DataChannels } from "./channels/data-channels.ts";
import { createSwarm, type Compressor, type SwarmDeps, type SwarmStore } from "./swarm/swarm.ts";
import { createTransportSwitch, type TransportSwitch } from "./switch.ts";
import { createVoterCandidates, type VoterCandidates } from "./members/voter-candidates.ts";
import { createSuspensions } from "./members/suspensions.ts";
import { createWarnings, type Warnings } from "./members/warnings.ts";
import { createWelcome, type IdentityCheck } from "./members/welcome.ts";

export interface ClusterOptions {
  readonly nodeId: string;
  readonly catalog: Catalog;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly sessionTermMs: number;
  readonly store: SwarmStore;
  readonly chunks?: SwarmDeps["chunks"];
  readonly bucket?: SwarmDeps["bucket"];
  /** If absent, chunks are sent uncompressed. */
  readonly compress?: Compressor;
  /** If absent, chunks are sent over the transport. */
  readonly dataChannels?: DataChannels;
  /** Returns the members' shared key in hex, for new join tokens. */
  readonly presharedKey: () => string;
  /** If absent, this node has no records that a joining node could compare with its own. */
  readonly listFingerprints?: () => readonly string[];
  /** Upload limit for artifacts in bytes per second; 0 means no limit. */
  readonly uploadLimitBps: number;
  /** If absent, this node's identity counts as verified: no other daemon can run with it. */
  readonly identity?: IdentityCheck;
  /**
   * Called when others have a later version of one of this node's facts. The fact must then be
   * written above that version.
   */
  readonly onForgotten: (heard: Pick<Entry, "kind" | "id" | "version">) => void;
  readonly publishHolding: (artifactId: string, holding: Holding | undefined) => Promise<void>;
}

export interface Cluster {
  readonly transport: TransportSwitch;
  readonly members: Members;
  readonly liveness: Liveness & Reachability;
  readonly listVoterCandidates: VoterCandidates["list"];
  readonly registers: Registers;
  /** Lets callers stop this node from voting while its data folder is in doubt. */
  readonly voteGate: VoteGate;
  readonly elections: Elections;
  readonly replication: Replication;
  readonly admission: Admission;
  readonly downMs: Downtimes["downMs"];
  readonly removeDownMember: RemoveDownMember;
  readonly swarm: Swarm;
  readonly warnings: Warnings;
  /** Addresses of this node that are not in the cluster's record yet. Its fact contains them. */
  unpublishedAddresses(): readonly string[];
  /** Resolves when another daemon is found that ran with this identity before this one started. */
  readonly copied: Promise<AppError>;
  /** Gives the node its connections. The node is a member, or about to become one. */
  attach(real: Transport): void;
  start(): Promise<void>;
  /** Hands over leaderships, then stops and closes the transport. */
  stop(): Promise<void>;
}

const ALWAYS_VERIFIED: IdentityCheck = {
  isVerified: () => true,
  markVerified: () => Promise.resolve(),
};

export function createCluster(options: ClusterOptions): Cluster {
  const { nodeId, catalog, clock, random, log } = options;
  const suspended = new Map<string, string>();
  const transport = createTransportSwitch((peer) => suspended.has(peer));
  const members = createMembers(catalog, nodeId);
  const deps = { transport, members, catalog, clock, random, log };
  const liveness = createLiveness(deps);
  const held = suspendUntilVerified(
    createRegisters({ ...deps, liveness }),
    options.identity ?? ALWAYS_VERIFIED,
  );
  const { registers, identity } = held;
  const elections = createElections({
    ...deps,
    registers,
    liveness,
    termMs: options.sessionTermMs,
  });
  const { onForgotten } = options;
  const replication = createReplication({ ...deps, registers, liveness, onForgotten });
  const listRestored = () => registers.restored.list();
  const voterCandidates = createVoterCandidates({ ...deps, liveness, listRestored });
  const admission = createAdmission({
    ...deps,
    voterCandidates,
    registers,
    sha256Hex: (text) => createHash("sha256").update(text).digest("hex"),
    bootId: random.uuid(),
    listFingerprints: options.listFingerprints ?? (() => []),
    isInDoubt: () => !identity.isVerified(),
    psk: () => Buffer.from(options.presharedKey(), "hex").toString("base64url"),
  });
  const swarm = createSwarm({
    ...deps,
    liveness,
    store: options.store,
    ...(options.chunks === undefined ? {} : { chunks: options.chunks }),
    ...(options.bucket === undefined ? {} : { bucket: options.bucket }),
    ...(options.compress === undefined ? {} : { compress: options.compress }),
    ...(options.dataChannels === undefined ? {} : { dataChannels: options.dataChannels }),
    uploadLimitBps: options.uploadLimitBps,
    publishHolding: options.publishHolding,
  });
  const maintenance = createMaintenance({
    ...deps,
    registers,
    elections,
    liveness,
    voterCandidates,
  });
  const suspensions = createSuspensions({ ...deps, registers, liveness, voterCandidates });
  const warnings = createWarnings(deps);
  const { promise: copied, resolve: onCopy } = Promise.withResolvers<AppError>();
  const welcome = createWelcome({ ...deps, admission, warnings, onCopy, identity });

  registers.restored.onChange((voter, isRestored) => {
    const voters = members.voters();
    if (!isRestored || voters === undefined) return warnings.clear(`voter ${voter}`);
    warnings.raise(`voter ${voter}`, {
      code: "voter_restored",
      node_id: voter,
      detail: recoveryNeeds(voters, voter),
      advice: "start them; this node then reads what it has forgotten from them",
    });
  });

  const updateTransport = () => {
    const config = members.config();
    const peers = Object.values(config?.members ?? {}).map(({ node_id, peer_id, addresses }) => {
      // If most voters have moved, the record can't be updated before they are connected again.
      const moved = catalog.get(node_id, "node", node_id)?.value?.p2p_addresses ?? [];
      return [peer_id, [...new Set([...moved, ...addresses])]] as const;
    });
    const removed = Object.entries(config?.removed ?? {}).map(
      ([peer, { node_id, at }]) => [peer, `${node_id} was removed at ${at}`] as const,
    );
    suspended.clear();
    for (const { node_id, peer_id, suspended_at } of Object.values(config?.members ?? {})) {
      if (suspended_at !== undefined && node_id !== nodeId)
        suspended.set(peer_id, `${node_id} was suspended at ${suspended_at}`);
    }
    transport.setMembers(
      new Map(peers.filter(([peer]) => !suspended.has(peer))),
      new Map([...removed, ...suspended]),
    );
  };
  const off = [
    members.onChange(updateTransport),
    catalog.subscribe(({ kind, value }) => {
      if (kind === "node" && value?.p2p_addresses !== undefined) updateTransport();
    }),
    liveness.onChange((nodeId, state) => {
      const peer = members.findPeer(nodeId);
      if (state === "dead" && peer !== undefined) transport.hangUp(peer);
    }),
  ];

  return {
    transport,
    members,
    liveness,
    listVoterCandidates: voterCandidates.list,
    registers,
    voteGate: registers.gate,
    elections,
    replication,
    admission,
    downMs: (member) => liveness.downMs(member),
    removeDownMember: createRemoveDownMember({
      ...options,
      members,
      registers,
      liveness,
      voterCandidates,
    }),
    swarm,
    warnings,
    unpublishedAddresses: () => welcome.unpublished(),
    copied,
    attach(real) {
      held.suspend();
      real.followLiveness?.({
        isUp: (peer) => liveness.isUp(members.findNode(peer) ?? ""),
        isLinkBroken: (peer) => liveness.isLinkBroken(members.findNode(peer) ?? ""),
      });
      transport.attach(real);
      updateTransport();
    },
    async start() {
      updateTransport();
      await registers.start();
      liveness.start();
      elections.start();
      replication.start();
      swarm.start();
      welcome.start();
      maintenance.start();
      suspensions.start();
    },
    async stop() {
      maintenance.stop();
      suspensions.stop();
      welcome.stop();
      await elections.stop();
      await swarm.stop();
      await replication.stop();
      liveness.stop();
      await registers.stop();
      for (const unsubscribe of off) unsubscribe();
      members.stop();
      await transport.detach();
    },
  };
}
