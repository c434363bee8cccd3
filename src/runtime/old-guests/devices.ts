/**
 * Machines of 0.4.0 and earlier have devices that no guest uses: the accelerator for Windows XP's
 * interrupts (kvmvapic) on amd64, and the queues of 29 more serial ports. QEMU loads a state into a
 * machine with more devices than were saved, but not into a machine with fewer. So 0.4.0 has also
 * run the guests of 0.5.0, and saved them with those devices. No record tells of that, and a
 * restore therefore reads from the state which machine it needs.
 */

/** Those of a machine with two serial ports: a pair for each, and a pair for control messages. */
const SERIAL_QUEUES = 6;

/** The end of the header of virtio-serial's section: name, instance and version. */
const SECTION = Buffer.from("virtio-console\0\0\0\0\0\0\0\x03", "latin1");
/**
 * The transport's registers, the status, the features, and the configuration with its length
 * precede the number of queues (`virtio_save` in QEMU's hw/virtio/virtio.c).
 */
const QUEUE_COUNT_OFFSET = SECTION.length + 12 + 4 + 4 + 4 + 12;

/**
 * Reports whether a state needs the machine of the earlier releases. A guest can put the header's
 * bytes into its registers, so every match is tried: a false header gains it no device.
 */
export function needsUnusedDevices(state: Buffer): boolean {
  for (let at = state.indexOf(SECTION); at >= 0; at = state.indexOf(SECTION, at + 1)) {
    const countAt = at + QUEUE_COUNT_OFFSET;
    if (countAt + 4 <= state.length && state.readUInt32BE(countAt) === SERIAL_QUEUES) return false;
  }
  return true;
}
