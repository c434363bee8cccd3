/**
 * A kill and a full disk at each step of the merge of a root disk. A volume's merge shares these
 * steps, and is much cheaper to repeat: only a save of the whole guest adds a layer to a root disk.
 */
import { describeStepFaults } from "./disk-steps.ts";

describeStepFaults("a root disk's merge");
