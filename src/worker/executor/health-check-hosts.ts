/** The places where a command line has a host name: in a URL, before a port, after a host option, and as the operand of a network tool. */
const HOST_PATTERNS: readonly RegExp[] = [
  /(?::\/\/(?:[^\s/@]*@)?|\/dev\/(?:tcp|udp)\/|\s@|\b(?:tcp|udp)[46]?:)([\w.-]+)/gi,
  /[\s=]([\w.-]+):\d+(?![\w@])/g,
  /(?:\s-h\s*|\bhost(?:name)?[= ])([\w.-]+)/gi,
  /\b(?:nc|ncat|netcat|telnet|curl|wget)(?:\s+[-\d/]\S*)*\s+([a-z][\w.-]*)/gi,
]

/**
 * The host names, in lower case, that the command of a health check connects to. `env` has the container's variables as
 * NAME=VALUE. Other words do not count, such as the user in `pg_isready -U postgres`.
 */
export function healthCheckHosts(test: readonly string[], env: readonly string[]): Set<string> {
  const variable = (name: string): string =>
    env.find((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1) ?? ''
  const command = test
    .join(' ')
    .replace(/\$\{?(\w+)\}?/g, (_, name: string) => variable(name))
    .replace(/["']/g, '')
  return new Set(
    HOST_PATTERNS.flatMap((pattern) => [...command.matchAll(pattern)].map((match) => match[1]!.toLowerCase())),
  )
}
