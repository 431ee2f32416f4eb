import { isIP } from 'node:net'
import { goQuote } from '../dockerfile/go-text.js'
import { dockerfileError } from './source-error.js'
import type { StagePlan } from './stage-plan.js'

const PORT_MAX = 65535

/** Parses "80" or "8000-8010"; null for anything else. */
function range(text: string): readonly [number, number] | null {
  const [, from = '', to = from] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(text) ?? []
  const [first, last] = [Number(from), Number(to)]
  return from === '' || last > PORT_MAX || last < first ? null : [first, last]
}

/**
 * Parses a word of EXPOSE: [[ADDRESS:]HOST-PORT:]PORT[-PORT][/PROTOCOL]. The parts about the host have no effect, but
 * they must be valid.
 */
function portsOf(plan: StagePlan, text: string): string[] {
  const parts = text.split(':')
  const own = parts.pop()!
  const hostPort = parts.pop() ?? ''
  const address = parts.join(':')
  const slash = own.indexOf('/')
  const port = slash < 0 ? own : own.slice(0, slash)
  const protocol = (slash < 0 ? '' : own.slice(slash + 1)) || 'tcp'
  const invalid = (why: string): Error => dockerfileError(`invalid port: ${goQuote(text)}: ${why}`)
  if (port === '') throw invalid('no port specified')
  if (!/^(?:tcp|udp|sctp)$/i.test(protocol)) throw invalid(`invalid proto: ${protocol}`)
  if (protocol !== protocol.toLowerCase()) plan.warn('ExposeProtoCasing', text)
  if (address !== '' || hostPort !== '') plan.warn('ExposeInvalidFormat', text)
  if (address !== '' && isIP(address.replace(/^\[(.*)\]$/, '$1')) === 0)
    throw dockerfileError(`invalid IP address: ${address}`)
  const [first, last] = range(port) ?? []
  if (first === undefined || last === undefined) throw dockerfileError(`invalid containerPort: ${port}`)
  const [hostFirst, hostLast] = hostPort === '' ? [first, last] : (range(hostPort) ?? [])
  if (hostFirst === undefined || hostLast === undefined) throw dockerfileError(`invalid hostPort: ${hostPort}`)
  if (first !== last && hostLast - hostFirst !== last - first)
    throw dockerfileError(`invalid ranges specified for container and host Ports: ${port} and ${hostPort}`)
  plan.scope.budget.takeEntries(last - first + 1)
  return Array.from({ length: last - first + 1 }, (_, i) => `${first + i}/${protocol.toLowerCase()}`)
}

/** The ports of EXPOSE, such as "80/tcp". @throws invalid `badDockerfile` */
export const exposedPorts = (plan: StagePlan, ports: readonly string[]): string[] =>
  ports.flatMap((port) => plan.expandWords(port)).flatMap((port) => portsOf(plan, port))
