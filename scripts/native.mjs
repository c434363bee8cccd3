// Compiles the programs and libraries in C after a change of their sources: node scripts/native.mjs
import * as c from "./lib/native.mjs";

c.compileAgent(c.AGENT);
c.compileGrowVolume(c.GROW_VOLUME);
c.compileNetfilter(c.NETFILTER);
c.compileLauncher(c.LAUNCHER);
c.compileOpenShim(c.OPEN_SHIM);
c.compileListenShim(c.LISTEN_SHIM);
