import { isIP } from 'node:net'
import { type DocumentPath, type Mapping, mapping } from './tree.js'

function range(text: string, what: string, at: DocumentPath): [number, number] {
  const m = /^(\d+)(?:-(\d+))?$/.exec(text)
  const [first, last] = [Number(m?.[1]), Number(m?.[2] ?? m?.[1])]
  if (!m || last < first || last > 65535)
    at.fail(`${JSON.stringify(text)} is not a valid ${what}: a port is a number up to 65535, a range is 8000-8010`)
  return [first, last]
}

/** Reads "[HOST_IP:][PUBLISHED:]TARGET[/PROTOCOL]" into the long form. A range gives one entry for each port. */
export function parsePort(text: string, at: DocumentPath): Mapping[] {
  const [spec = '', protocol = 'tcp', ...more] = text.split('/')
  if (more.length > 0 || !['tcp', 'udp', 'sctp'].includes(protocol.toLowerCase()))
    at.fail(`${JSON.stringify(text)}: the protocol must be tcp, udp or sctp`)
  const parts = spec.split(':')
  const target = parts.pop()!
  const published = parts.pop() ?? ''
  const ip = parts.join(':').replace(/^\[(.*)\]$/, '$1')
  if (ip !== '' && isIP(ip) === 0)
    at.fail(`${JSON.stringify(text)}: ${JSON.stringify(ip)} is not a valid host IP address`)
  const [first, last] = range(target, 'container port', at)
  const [from, to] = published === '' ? [0, 0] : range(published, 'host port', at)
  const isPool = first === last && from !== to
  if (published !== '' && !isPool && last - first !== to - from)
    at.fail(`${JSON.stringify(text)}: the ranges ${published} and ${target} have different lengths`)
  const all = Array.from({ length: last - first + 1 }, (_, i) =>
    mapping({
      mode: 'ingress',
      ...(ip ? { host_ip: ip } : {}),
      target: first + i,
      ...(published === '' ? {} : { published: isPool ? `${from}-${to}` : String(from + i) }),
      protocol: protocol.toLowerCase(),
    }),
  )
  // Sorted as texts, as docker does.
  return all.sort((a, b) => (`${a.target}` < `${b.target}` ? -1 : 1))
}
