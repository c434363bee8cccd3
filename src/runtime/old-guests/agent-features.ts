/** What a connected agent can do. It names the level of its protocol in the handshake. */
import { AppError } from "../../domain/index.ts";

/** The first level with each feature. The agent of a new guest has them all. */
const FIRST_LEVEL = {
  mountAndLimit: 2,
  /** Agents below level 4 ignore the source, so they connect from the guest's own address. */
  dialDestination: 2,
  /** Private networks, clients' folders and shared volumes. */
  link: 3,
  /** Other agents read a network's description only as far as the lines for /etc/hosts. */
  serveNames: 4,
  relayDatagrams: 4,
  createMountPointsOnReadOnlyRoot: 4,
  handOverSessions: 4,
  holdPrograms: 5,
  keepAttachments: 6,
  mountSubpath: 6,
  enforceTimeouts: 6,
  killDescendants: 6,
  replaceFiles: 7,
} as const;

type AgentFeature = keyof typeof FIRST_LEVEL;

export interface AgentLevel {
  readonly protocol: number;
}

export const agentCan = ({ protocol }: AgentLevel, feature: AgentFeature): boolean =>
  protocol >= FIRST_LEVEL[feature];

/**
 * @param what the user's name for what needs the feature
 * @throws AppError driver_unsupported
 */
export function assertAgentCan(agent: AgentLevel, feature: AgentFeature, what: string): void {
  if (agentCan(agent, feature)) return;
  const advice = "run `guest install`, and make the template again (`tpl redo`)";
  throw new AppError(
    "driver_unsupported",
    `the template's guest is too old for ${what}: ${advice}`,
  );
}

/** Why a guest keeps its size, if its agent does not know the request for another size. */
export const AGENT_CANNOT_RESIZE = "its guest is from an earlier release";
