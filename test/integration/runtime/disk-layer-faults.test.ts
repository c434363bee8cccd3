/** A kill and a full disk at each step of sealing and merging. */
import { describeStepFaults } from "./disk-steps.ts";

describeStepFaults("a pause", "a snapshot of a volume", "a volume's merge");
