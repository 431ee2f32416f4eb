/** IFNAMSIZ without the terminating zero. */
const NAME_BYTES_MAX = 15
/**
 * The kernel refuses "/", ":" and white space, and takes "%d" for a pattern. The others are syntax of nftables, even in
 * a quoted string or a list of elements: there is no way to escape them.
 */
const FORBIDDEN = /[\s\p{Cc}/:%"*\\,;{}]/u
/** Directories of these names are in /proc/sys/net already. */
const RESERVED = ['.', '..', 'all', 'default']

/** Why a network interface cannot have this name; null if it can, and the name is safe in nftables rules. Pure. */
export function validateInterfaceName(name: string): string | null {
  const invalid = `invalid interface name ${JSON.stringify(name)}`
  if (name === '' || Buffer.byteLength(name) > NAME_BYTES_MAX)
    return `${invalid}: use at most ${NAME_BYTES_MAX} characters`
  if (FORBIDDEN.test(name)) return `${invalid}: use letters, digits, "-", "_" and "."`
  return RESERVED.includes(name) ? `${invalid}: the kernel reserves it` : null
}

/** The host's end of the link to its sandbox of the mesh. */
export const meshLink = (instance: string): string => `${instance}_ingress`
