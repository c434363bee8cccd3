export const AGENT: string;
export function compileAgent(to: string): void;
export const AGENT_COMPILER: string;
export function compilerVersion(): string;
export const NETFILTER: string;
export function compileNetfilter(to: string): void;
export const LISTEN_SHIM: string;
export function compileListenShim(to: string): void;
