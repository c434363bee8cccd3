/**
 * Configures gossipsub: few topics, signed messages, members only. It carries messages that
 * neither `DirectStreams` nor `Relays` can deliver to a member that is up.
 */
import { TopicValidatorResult, gossipsub, type GossipSub } from "@chainsafe/libp2p-gossipsub";
import type { PeerId, Topic, Verdict } from "../ports/ports.ts";
import { TOPICS } from "./protocols.ts";

export const TOPIC_PREFIX = "/templatecenter/1/";
const VERDICTS: Readonly<Record<Verdict, TopicValidatorResult>> = {
  accept: TopicValidatorResult.Accept,
  ignore: TopicValidatorResult.Ignore,
  reject: TopicValidatorResult.Reject,
};
/**
 * Score of peers that are not members. It is below every threshold, so gossip is neither sent to
 * them nor accepted.
 */
const NON_MEMBER_SCORE = -1_000_000;
/**
 * A small mesh is enough. Publishers send to every peer they see, and lost messages are fetched
 * after a comparison of state hashes. The mesh only helps peers that see a part of the others.
 */
const MESH = { D: 3, Dlo: 2, Dhi: 5, Dscore: 2, Dout: 1, Dlazy: 3 } as const;
const HEARTBEAT_MS = 5_000;
/** Scores don't decay, because only membership matters. */
const DECAY_MS = 10 * 60_000;
/**
 * For smaller messages, telling every neighbour not to send them costs more than the duplicates.
 */
const UNWANTED_BYTES = 32 * 1024;

/** Identifies a message, so that duplicates are recognised before their signature is checked. */
const messageId = ({ from, seqno }: { from?: Uint8Array; seqno?: Uint8Array }): string =>
  Buffer.concat([from ?? new Uint8Array(), seqno ?? new Uint8Array()]).toString("latin1");

export const pubsub = (isMember: (peer: PeerId) => boolean) =>
  gossipsub({
    globalSignaturePolicy: "StrictSign",
    allowPublishToZeroTopicPeers: true,
    floodPublish: true,
    fastMsgIdFn: messageId,
    // A message is encoded once for all peers.
    batchPublish: true,
    emitSelf: false,
    ...MESH,
    heartbeatInterval: HEARTBEAT_MS,
    idontwantMinDataSize: UNWANTED_BYTES,
    doPX: false,
    fallbackToFloodsub: false,
    canRelayMessage: false,
    allowedTopics: TOPICS.map((topic) => TOPIC_PREFIX + topic),
    maxInboundDataLength: 4 * 1024 * 1024,
    maxOutboundBufferSize: 16 * 1024 * 1024,
    scoreParams: {
      decayInterval: DECAY_MS,
      appSpecificScore: (peer) => (isMember(peer) ? 0 : NON_MEMBER_SCORE),
      appSpecificWeight: 1,
      // Members of a fleet share hosts and networks, so equal addresses are no reason for a bad
      // score.
      IPColocationFactorWeight: 0,
      behaviourPenaltyWeight: 0,
    },
  });

/**
 * Subscribes to the topics. Each message with a valid signature is validated before it is passed
 * on.
 */
export function followTopics(
  service: GossipSub,
  judge: (topic: Topic, from: PeerId, body: Uint8Array) => Verdict,
): void {
  for (const topic of TOPICS) {
    service.topicValidators.set(TOPIC_PREFIX + topic, (_neighbour, message) => {
      const from = message.type === "signed" ? message.from.toString() : "";
      return VERDICTS[judge(topic, from, message.data)];
    });
    service.subscribe(TOPIC_PREFIX + topic);
  }
}

/** Clears cached scores, which gossipsub keeps for a heartbeat. A peer may have become a member. */
export function forgetScores(service: GossipSub): void {
  const { score } = service as unknown as { score: { scoreCache: Map<string, unknown> } };
  score.scoreCache.clear();
}
