/** The parts of ssh://[USER@]HOST[:PORT][/SOCKET]. What is absent comes from ssh's configuration. */
export interface SshAddress {
  /** A name, an alias of ssh's configuration, or an IP address without brackets. */
  readonly host: string
  readonly user?: string | undefined
  readonly port?: string | undefined
  /** The daemon's socket. It has no characters that a shell interprets. */
  readonly socket?: string | undefined
}

/** Parses an ssh:// URL; null if it is invalid. */
export function parseSshUrl(url: string): SshAddress | null {
  const [, user, host, port, socket] =
    /^ssh:\/\/(?:([^\s:/,]+)@)?(\w[\w.-]*|\[[\da-fA-F:.]+\])(?::(\d+))?(?:\/|(\/[\w./@+-]+))?$/.exec(url) ?? []
  if (!host || Number(port) < 1 || Number(port) > 65535) return null
  return { host: host.replace(/^\[|\]$/g, ''), user, port, socket }
}

/** Removes the socket's path from an ssh:// URL, so that URLs of one host are equal. */
export const withoutSocket = (url: string): string => url.replace(/^(ssh:\/\/[^/]+)\/.*/, '$1')

/** The arguments of ssh that precede the remote command. */
export const sshArguments = ({ host, user, port }: SshAddress, flags: readonly string[]): string[] => [
  ...(user ? ['-l', user] : []),
  ...(port ? ['-p', port] : []),
  ...flags,
  '--',
  host,
]

/** Turns options such as "BatchMode=yes" into flags. ssh uses the first value that it gets for an option. */
export const optionFlags = (options: readonly string[]): string[] => options.flatMap((option) => ['-o', option])
