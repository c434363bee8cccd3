/** Public interface of the cluster code. libp2p is loaded only by nodes in a cluster. */
export type { Admission } from "./members/admission.ts";
export type { Removal } from "./members/admit.ts";
export { START_STANDALONE } from "./members/advice.ts";
export { addressToDial } from "./members/addresses.ts";
export { createCluster, type Cluster, type ClusterOptions } from "./cluster.ts";
export { connectPeers, type PeerOptions } from "./connect.ts";
export { createFormation } from "./formation/formation.ts";
export type { Formation, Discovery, MembershipActions } from "./formation/ports.ts";
export { createDiscovery, type TcpDiscovery } from "./discovery/discovery.ts";
export { requestPeer } from "./ports/request.ts";
export { decodeJson, encodeJson } from "./ports/json-body.ts";
export type { IdentityInput } from "./libp2p/identity.ts";
export { keepIdentity, newSigner, openSigner, verifySigned, type Signer } from "./signing.ts";
export { openDataChannels } from "./channels/data-channels.ts";
export { fenced } from "./leaders/leaders.ts";
export { decodeJoinToken, type JoinToken } from "./members/join-token.ts";
export { salvageOthers, salvageOwn, type Salvage } from "./registers/salvage.ts";
export { zlibCompressor } from "./swarm/swarm.ts";
export type {
  Elections,
  Leadership,
  Liveness,
  Members,
  Registers,
  Replication,
  SharedPort,
  Swarm,
  Transport,
} from "./ports/ports.ts";
export { Deflater, inflateChunk, zstdCompressor, type Compressor } from "./channels/compression.ts";
export type { RecordComparison } from "./members/known-records.ts";
