/** Damaged files under the QEMU driver. On disk, a sleeping sandbox is a paused sandbox. */
import { shareGuests } from "../../integration/runtime/guests.ts";
import { describeDamage } from "./damage.ts";

describeDamage(shareGuests(), {
  running: /^(vm\.json|disk\/|origin-)/,
  paused: /^(vm\.json|paused\/)/,
  stopped: /^(vm\.json|disk\/)/,
  snapshot: /./,
});
