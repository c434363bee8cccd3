/** How much slower than the reference host this host booted a guest when the run began. */
const SCALE = Number(process.env["TEST_TIME_SCALE"] ?? 1);

/** Adapts a time limit to this host. `waitFor` and the default limits already use this. */
export const scaled = (milliseconds: number): number => Math.round(milliseconds * SCALE);
