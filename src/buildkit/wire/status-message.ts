/** Percent-encoding can triple a message, and HTTP/2 peers drop the connection for a header above 64 KiB. */
const MESSAGE_BYTES_MAX = 6 * 1024

/** An error message that fits into `grpc-message`. A long one loses its middle, since the cause is at the end. */
export function statusMessage(message: string): string {
  const bytes = Buffer.from(message)
  if (bytes.length <= MESSAGE_BYTES_MAX) return bytes.toString()
  const half = MESSAGE_BYTES_MAX / 2
  return `${bytes.subarray(0, half)} [...] ${bytes.subarray(-half)}`
}
