/** The seed of the tests' random choices. Only `npm run test:release` draws a new seed. */
export const SEED = Number(process.env["TEST_SEED"] ?? 1);
