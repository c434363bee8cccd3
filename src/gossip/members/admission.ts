/**
 * Manages membership. Tokens, joining, leaving and removal are changes of one record,
 * `cluster/config`, so a quorum decides them. With `hello`, a starting node learns whether it is
 * still a member and whether its identity is in use twice.
 */
import { z } from "zod";
import {
  AppError,
  CONFIG_ID,
  CLUSTER,
  clusterConfigSchema,
  errorText,
  isAppError,
  slices,
  timestampNow,
  RECORD_LEVEL,
  WIRE,
  tooOldText,
  type ClusterConfig,
  type CreatedToken,
  type Entry,
  type LossReport,
  FEATURES,
  JOIN_TOKEN_FEATURES,
  REQUIRED_PROTOCOL,
  assertReleaseMayJoin,
} from "../../domain/index.ts";
import { addressesToPublish } from "./addresses.ts";
import { decodeAdmission, encodeAdmission } from "./admission-messages.ts";
import {
  admit,
  assertMayCompare,
  awaitedSurvivors,
  checkSkew,
  forgetAbsent,
  handOverVote,
  keptTokens,
  readmit,
  removeMember,
  revokeToken,
  type Removal,
} from "./admit.ts";
import { requestPeer } from "../ports/request.ts";
import {
  createHello,
  helloSchema,
  type HelloResponse,
  type Hello,
  type HelloDeps,
} from "./hello.ts";
import { decodeJoinToken, encodeJoinToken, type JoinToken, type Sha256Hex } from "./join-token.ts";
import {
  MAX_KNOWN_RECORDS,
  comparisonSchema,
  fingerprintsSchema,
  rememberRecords,
  type RecordComparison,
} from "./known-records.ts";
import type { PeerId, Registers, RequestOptions } from "../ports/ports.ts";
import { createThrottle } from "../ports/throttle.ts";
import { endSuspension, findSuspended, toProvisionalConfig } from "./suspensions.ts";
import type { VoterCandidates } from "./voter-candidates.ts";

const JOINED_BYTES = 4 * 1024 * 1024;
const JOIN_TIMEOUT_MS = 10_000;

const joinSchema = z.looseObject({
  v: z.literal(1),
  type: z.literal("join"),
  cluster_id: z.string().max(256),
  token_id: z.string().max(256),
  secret: z.string().max(256),
  node_id: z.string().min(1).max(256),
  addresses: z.array(z.string().max(1_024)).max(32),
  wire: z.object({ min: z.number(), max: z.number() }),
  record_level: z.number().optional(),
  features: z.array(z.string()).optional(),
  now: z.number(),
});
/** Needs no token, because the connection proves the identity of the former member. */
const returnSchema = joinSchema
  .pick({ v: true, addresses: true, wire: true, record_level: true, features: true, now: true })
  .extend({ type: z.literal("return"), is_emptied: z.boolean() });
const compareSchema = joinSchema
  .pick({ v: true, cluster_id: true, token_id: true, secret: true })
  .extend({ type: z.literal("compare"), records: fingerprintsSchema });
export const requestSchema = z.discriminatedUnion("type", [
  joinSchema,
  returnSchema,
  compareSchema,
  helloSchema,
]);
type JoinBody = z.infer<typeof joinSchema>;
type ReturnBody = z.infer<typeof returnSchema>;
export const joinedSchema = z.looseObject({
  v: z.literal(1),
  version: z.number().int().positive(),
  config: clusterConfigSchema,
  now: z.number(),
});

export interface Self {
  readonly nodeId: string;
  readonly peerId: PeerId;
  readonly addresses: readonly string[];
}
type ConfigEntry = Entry<"cluster">;

export interface AdmissionDeps extends HelloDeps {
  readonly registers: Registers;
  readonly voterCandidates: Pick<VoterCandidates, "probe">;
  readonly sha256Hex: Sha256Hex;
  /** Returns the network key in base64url, for join tokens. */
  readonly psk: () => string;
  /** Lists the fingerprints of this node's records, for comparisons and a founding. */
  readonly listFingerprints: () => readonly string[];
}

export interface Admission {
  /** @param options.isInternal for a node that has proved the secret; no list shows the token */
  createToken(options: {
    ttlSeconds: number;
    uses: number;
    isInternal?: boolean;
  }): Promise<CreatedToken>;
  /** @throws AppError join_token_not_found */
  revokeToken(tokenId: string): Promise<void>;
  /**
   * @throws AppError join_token_*, cluster_mismatch, clock_skew, node_name_taken, no_quorum,
   *   peer_unreachable, upgrade_incomplete
   */
  join(token: string, self: Self, options?: RequestOptions): Promise<ConfigEntry>;
  /** Asks the token's member which of these records the cluster knows. @throws AppError as `join` */
  compareRecords(token: JoinToken, fingerprints: readonly string[]): Promise<RecordComparison>;
  /**
   * @throws AppError node_removed, cluster_mismatch, identity_copied, clock_skew, not_a_member,
   *   peer_unreachable, upgrade_incomplete
   */
  hello(peer: PeerId, options?: RequestOptions): Promise<HelloResponse>;
  /** Calls `listener` with the problem of a member that said hello, or undefined. */
  onHello(listener: Hello["onHeard"]): void;
  /**
   * Asks a member to admit this node again, after it was removed for its absence. The cluster may
   * have forgotten deletions since, so the node is admitted only once it has emptied its catalog.
   * Until then, the response only confirms that it may return.
   * @throws AppError node_removed, clock_skew, no_quorum, peer_unreachable
   */
  requestReturn(peer: PeerId, isEmptied: boolean): Promise<ConfigEntry>;
  /**
   * Ends the vote of this drained node. Resolves when the other voters decide without it.
   * @throws AppError no_quorum, also if too few voters would be left that respond
   */
  handOverVote(): Promise<void>;
  /**
   * @param options.force takes every silent voter for lost, because this node goes in any case
   * @throws AppError no_quorum, also if too few voters would be left that respond
   */
  leave(options?: { force?: boolean | undefined }): Promise<void>;
  /** @throws AppError node_not_found; no_quorum as `leave` */
  removeMember(nodeId: string, removal?: Removal): Promise<void>;
  /** Keeps out a node that was removed for its absence. @throws AppError node_not_found */
  forgetAbsent(nodeId: string): Promise<void>;
  endLossReports(ended: readonly LossReport[]): Promise<void>;
  setDrained(nodeId: string, drained: boolean): Promise<void>;
  /** @throws AppError already_clustered */
  bootstrap(
    first: Self & {
      readonly clusterId: string;
      readonly inherited?: Pick<ClusterConfig, "removed" | "took_over" | "known_records">;
    },
  ): Promise<ConfigEntry>;
  updateAddresses(addresses: readonly string[]): Promise<void>;
}

/** Registers the handler of protocol "join". */
export function createAdmission(deps: AdmissionDeps): Admission {
  const { transport, members, clock, log, registers, sha256Hex, listFingerprints } = deps;
  const hello = createHello(deps);
  const mayLog = createThrottle(clock);
  const stamp = () => timestampNow(clock);

  const change = async (
    apply: (config: ClusterConfig) => ClusterConfig | undefined,
  ): Promise<ConfigEntry> => {
    const entry = await registers.update("cluster", CONFIG_ID, (current) => {
      if (current === undefined) throw new AppError("not_clustered");
      return apply(current);
    });
    if (entry === undefined) throw new AppError("not_clustered");
    return entry;
  };
  const editMember = async (nodeId: string, edit: { drained?: boolean; addresses?: string[] }) => {
    await change((config) => {
      const member = config.members[nodeId];
      if (member === undefined) throw new AppError("node_not_found", `node ${nodeId} not found`);
      return { ...config, members: { ...config.members, [nodeId]: { ...member, ...edit } } };
    });
  };
  const takeOut = async (nodeId: string, removal: Removal | undefined, isForced = false) => {
    for (let isMember = true; isMember;) {
      const listCandidates = await deps.voterCandidates.probe();
      const entry = await change((config) => {
        const member = config.members[nodeId];
        if (member === undefined || !config.voters.nodes.includes(nodeId))
          return removeMember(config, nodeId, removal ?? { at: stamp() });
        // A voter first stops voting. Once it is no longer a member, nobody can request its vote or
        // its part of what the next voters must read, and with two voters both are needed. The
        // drain keeps it from being chosen again meanwhile.
        const members = { ...config.members, [nodeId]: { ...member, drained: true } };
        const candidates = listCandidates(config).map((candidate) =>
          isForced ? { ...candidate, isLost: !candidate.isUp } : candidate,
        );
        return handOverVote({ ...config, members }, candidates, nodeId);
      });
      isMember = entry.value?.members[nodeId] !== undefined;
    }
  };

  /** @returns whether this node still votes */
  const advanceOwnHandover = async (): Promise<boolean> => {
    const { self } = members;
    const listCandidates = await deps.voterCandidates.probe();
    const entry = await change((config) => {
      if (!config.voters.nodes.includes(self)) return undefined;
      const candidates = listCandidates(config);
      const next = handOverVote(config, candidates, self);
      const staying = candidates.filter(({ isUp, isDrained }) => isUp && !isDrained);
      if (staying.some(({ nodeId }) => next.voters.nodes.includes(nodeId))) return next;
      const text = `the cluster needs the vote of ${self} until a node that stays has become a voter`;
      throw new AppError("no_quorum", text);
    });
    return entry.value?.voters.nodes.includes(self) === true;
  };

  const assertCompatible = (nodeId: string, body: JoinBody | ReturnBody): void => {
    const facts = members.others().flatMap((id) => deps.catalog.get(id, "node", id)?.value ?? []);
    const { record_level, features } = body;
    assertReleaseMayJoin({ node_id: nodeId, record_level, features }, facts);
    if (body.wire.min > WIRE.max || body.wire.max < WIRE.min) {
      throw new AppError("wire_invalid", "the two nodes' versions have no common protocol version");
    }
    checkSkew(clock.now(), body.now);
  };

  const onReturn = async (from: PeerId, body: ReturnBody): Promise<Uint8Array> => {
    const known = members.config();
    const node =
      (known?.removed[from] ?? findSuspended(known, from))?.node_id ?? members.findNode(from);
    if (node === undefined) throw new AppError("not_a_member", `${from} has never been a member`);
    assertCompatible(node, body);
    const entry = await change((config) => {
      const suspended = findSuspended(config, from);
      const next = suspended
        ? endSuspension(config, suspended, body.addresses)
        : readmit(config, { peerId: from, addresses: body.addresses }, stamp());
      return body.is_emptied ? next : undefined;
    });
    if (entry.value !== undefined && findSuspended(entry.value, from) !== undefined)
      return encodeAdmission({ ...toProvisionalConfig(entry.value), now: clock.now() });
    if (body.is_emptied) log.info("an absent node has returned", { node, peer: from });
    return encodeAdmission({ version: entry.version, config: entry.value, now: clock.now() });
  };

  const onJoin = async (from: PeerId, body: JoinBody): Promise<Uint8Array> => {
    assertCompatible(body.node_id, body);
    const applicant = {
      clusterId: body.cluster_id,
      peerId: from,
      nodeId: body.node_id,
      addresses: body.addresses,
      tokenId: body.token_id,
      secretSha256: sha256Hex(body.secret),
    };
    const entry = await change((config) => admit(config, applicant, clock.now()));
    log.info("a node was admitted", { node: body.node_id, peer: from, token_id: body.token_id });
    return encodeAdmission({ version: entry.version, config: entry.value, now: clock.now() });
  };

  const onCompare = async (body: z.infer<typeof compareSchema>): Promise<Uint8Array> => {
    const credentials = {
      clusterId: body.cluster_id,
      tokenId: body.token_id,
      secretSha256: sha256Hex(body.secret),
    };
    let comparison: RecordComparison = { current: [], former: [] };
    await change((config) => {
      assertMayCompare(config, credentials, clock.now());
      const [own, known] = [new Set(listFingerprints()), new Set(config.known_records)];
      comparison = {
        current: body.records.filter((record) => own.has(record)),
        former: body.records.filter((record) => !own.has(record) && known.has(record)),
      };
      return rememberRecords(config, comparison.current);
    });
    return encodeAdmission(comparison);
  };

  const refused = (from: PeerId, body: JoinBody, error: unknown): void => {
    const code = isAppError(error) ? error.code : "internal";
    if (!mayLog(`${from} ${code}`)) return;
    log.warn("a node was refused admission", {
      node: body.node_id,
      peer: from,
      token_id: body.token_id,
      code,
      reason: errorText(error),
    });
  };

  transport.handle("join", async (from, bytes) => {
    const body = decodeAdmission(requestSchema, bytes);
    if (body.type === "hello") return hello.respond(from, body);
    if (body.type === "compare") return onCompare(body);
    if (body.type === "return") return onReturn(from, body);
    try {
      return await onJoin(from, body);
    } catch (error) {
      refused(from, body, error);
      throw error;
    }
  });

  /**
   * Connects to a member, to request admission. If no member responds, the token may have expired
   * long ago.
   */
  const knock = async (token: JoinToken, options: RequestOptions): Promise<PeerId> => {
    try {
      const peer = await transport.dial(token.addresses, options);
      // A member that is too old would admit this node.
      if (!(await transport.hasProtocol(peer, REQUIRED_PROTOCOL)))
        throw new AppError("upgrade_incomplete", tooOldText("the member that made the join token"));
      return peer;
    } catch (error) {
      if (!isAppError(error, "peer_unreachable") || Date.parse(token.expires_at) > clock.now()) {
        throw error;
      }
      const text = `the join token expired at ${token.expires_at}, and no member accepts this node`;
      throw new AppError("join_token_expired", text, { cause: error });
    }
  };

  const requestAdmission = async (
    peer: PeerId,
    fields: object,
    options: RequestOptions,
  ): Promise<ConfigEntry> => {
    const about = { wire: WIRE, record_level: RECORD_LEVEL, features: FEATURES, now: clock.now() };
    const body = encodeAdmission({ ...fields, ...about });
    const read = (response: Uint8Array) => decodeAdmission(joinedSchema, response, JOINED_BYTES);
    const request = { to: peer, protocol: "join", body, read } as const;
    const { version, config, now } = await requestPeer(transport, request, options);
    checkSkew(clock.now(), now);
    return { owner: CLUSTER, kind: "cluster", id: CONFIG_ID, version, value: config };
  };

  return {
    async createToken({ ttlSeconds, uses, isInternal = false }) {
      const addresses = addressesToPublish(transport.addresses()).map(
        (at) => `${at}/p2p/${transport.peerId}`,
      );
      if (addresses.length === 0) {
        const text = "this host has no address that other nodes could reach: set p2p_announce";
        throw new AppError("config_invalid", text);
      }
      const tokenId = deps.random.uuid();
      const secret = Buffer.from(deps.random.bytes(24)).toString("base64url");
      const expires = new Date(clock.now() + ttlSeconds * 1_000).toISOString();
      const record = {
        token_id: tokenId,
        secret_sha256: sha256Hex(secret),
        created_at: stamp(),
        expires_at: expires,
        uses_left: uses,
        ...(isInternal && { internal: true }),
      };
      const entry = await change((config) => ({
        ...config,
        // A new token replaces old ones, so that the record stays small.
        tokens: {
          ...keptTokens(config.tokens, clock.now()),
          [tokenId]: record,
        },
      }));
      const token = encodeJoinToken(
        {
          cluster_id: entry.value?.cluster_id ?? "",
          psk: deps.psk(),
          token_id: tokenId,
          secret,
          addresses,
          expires_at: expires,
          took_over: entry.value && awaitedSurvivors(entry.value),
          ...JOIN_TOKEN_FEATURES,
        },
        sha256Hex,
      );
      return { token_id: tokenId, token, expires_at: expires, uses_left: uses };
    },
    async revokeToken(tokenId) {
      await change((config) => revokeToken(config, tokenId, stamp()));
    },
    async join(text, self, options = { timeoutMs: JOIN_TIMEOUT_MS }) {
      const token = decodeJoinToken(text, sha256Hex);
      const peer = await knock(token, options);
      const fields = {
        type: "join",
        cluster_id: token.cluster_id,
        token_id: token.token_id,
        secret: token.secret,
        node_id: self.nodeId,
        addresses: addressesToPublish(self.addresses),
      };
      return requestAdmission(peer, fields, options);
    },
    async compareRecords(token, fingerprints) {
      const options = { timeoutMs: JOIN_TIMEOUT_MS };
      const to = await knock(token, options);
      const { cluster_id, token_id, secret } = token;
      const read = (response: Uint8Array) => decodeAdmission(comparisonSchema, response);
      const all: RecordComparison = { current: [], former: [] };
      for (const records of slices(fingerprints, MAX_KNOWN_RECORDS)) {
        const body = encodeAdmission({ type: "compare", cluster_id, token_id, secret, records });
        const part = await requestPeer(transport, { to, protocol: "join", body, read }, options);
        all.current.push(...part.current);
        all.former.push(...part.former);
      }
      return all;
    },
    requestReturn(peer, is_emptied) {
      const addresses = addressesToPublish(transport.addresses());
      const fields = { type: "return", addresses, is_emptied };
      return requestAdmission(peer, fields, { timeoutMs: JOIN_TIMEOUT_MS });
    },
    hello: (peer, options = { timeoutMs: JOIN_TIMEOUT_MS }) => hello.request(peer, options),
    onHello: (listener) => void (hello.onHeard = listener),
    async handOverVote() {
      while (await advanceOwnHandover());
      // Only the new voters can answer this, and only when they have read the previous ones.
      await registers.read("cluster", CONFIG_ID);
    },
    leave: ({ force } = {}) =>
      takeOut(members.self, undefined, force).catch((error: unknown) => {
        // An earlier attempt has removed this node, and its response was lost.
        if (!isAppError(error, "node_not_found")) throw error;
      }),
    removeMember: takeOut,
    async forgetAbsent(nodeId) {
      await change((config) => {
        const next = forgetAbsent(config, nodeId);
        if (next === config) throw new AppError("node_not_found", `node ${nodeId} not found`);
        return next;
      });
    },
    async endLossReports(ended) {
      const isEnded = ({ node_id, at }: LossReport) =>
        ended.some((report) => report.node_id === node_id && report.at === at);
      await change((config) => {
        const losses = config.losses?.filter((loss) => !isEnded(loss));
        return losses?.length === config.losses?.length ? undefined : { ...config, losses };
      });
    },
    setDrained: (nodeId, drained) => editMember(nodeId, { drained }),
    async bootstrap({ clusterId, nodeId, peerId, addresses, inherited }) {
      const at = stamp();
      const member = { node_id: nodeId, peer_id: peerId, addresses: addressesToPublish(addresses) };
      const entry = await registers.update("cluster", CONFIG_ID, (current) => {
        if (current !== undefined) throw new AppError("already_clustered");
        const first = {
          cluster_id: clusterId,
          created_at: at,
          members: { [nodeId]: { ...member, joined_at: at, drained: false } },
          voters: { number: 1, nodes: [nodeId], previous: [] },
          removed: {},
          tokens: {},
          ...inherited,
        };
        return rememberRecords(first, listFingerprints()) ?? first;
      });
      if (entry === undefined) throw new AppError("not_clustered");
      return entry;
    },
    updateAddresses: (addresses) =>
      editMember(members.self, { addresses: addressesToPublish(addresses) }),
  };
}
