// Compiles the guest's agent and the network filter after a change of their sources:
// node scripts/agent.mjs
import {
  LISTEN_SHIM,
  compileListenShim,
  AGENT,
  NETFILTER,
  compileAgent,
  compileNetfilter,
} from "./lib/agent.mjs";

compileAgent(AGENT);
compileNetfilter(NETFILTER);
compileListenShim(LISTEN_SHIM);
