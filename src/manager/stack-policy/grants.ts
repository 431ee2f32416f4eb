// What `shoal stack allow` stores, and what a grant covers.

import { posix } from 'node:path'
import {
  type Caller,
  type PortConfig,
  PortProtocol,
  StackAllowlist,
  type StackGrant,
  type UpdateGrantsRequest,
} from '#proto'
import { isImageReference } from '../../common/image-reference.js'
import { invalid, matchesStack, notFound, stacksOverlap } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { parseAddressRange, RANGE_REMEDY } from '../../common/rules/address-ranges.js'
import { CAPABILITIES, shortCapability } from '../../common/rules/capabilities.js'
import { STACK_IMAGE_DOMAIN, stackOfImage } from '../../common/rules/stack-image.js'
import { LOCAL_MOUNT_TYPES, withoutLatest } from '../../common/rules/volume-driver.js'
import { shellWord } from '../../common/shell-word.js'
import { isDomainName, normalName } from '../gateway/labels.js'
import { fullTag } from '../images/stored-tags.js'
import { isNodeLocalNetwork } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'

const CONTAINER_KINDS = ['sysctl', 'cap-add', 'log-driver', 'volume-driver'] as const
/** The flags of `shoal stack allow`. */
export const GRANT_KINDS = [
  'port',
  'domain',
  'network',
  'bind',
  'backup-target',
  'volume',
  'secret',
  'config',
  'image',
  ...CONTAINER_KINDS,
  'egress',
] as const
export type GrantKind = (typeof GRANT_KINDS)[number]

/** Stands for a published port that the swarm chooses. */
export const AUTO_PORT = 'auto'
/** Stands for the backup target of volumes that name none. */
export const DEFAULT_TARGET = 'default'
export const READ_ONLY = ':ro'

/** For each stack. */
const GRANTS_MAX = 1000
const PATH_LENGTH_MAX = 4096
const STACK_NAME = /^[a-zA-Z0-9][\w-]{0,62}\*?$/
const PLUGIN_NAME = /^[a-zA-Z0-9][\w./:-]{0,254}$/
/** Those of a container's own network, IPC and UTS namespaces. The runtime sets no others. */
const NAMESPACED_SYSCTL =
  /^((net|fs\.mqueue)(\.[\w-]{1,64}){0,8}\.([\w-]{1,64}|\*)|kernel\.(msg(max|mnb|mni)|sem|shm(all|max|mni|_rmid_forced)|(msg|sem|shm)_next_id|domainname))$/
const OBJECT_NAME = /^[a-zA-Z0-9][\w.-]{0,254}$/
const PORTS = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp|sctp))?$/
const PROTOCOLS = { [PortProtocol.TCP]: 'tcp', [PortProtocol.UDP]: 'udp', [PortProtocol.SCTP]: 'sctp' } as const

/** The grants of the stack itself, and of the patterns that match it. */
export const allowlistsOf = (view: ReadView, stack: string): StackAllowlist[] =>
  view.list('stackAllowlist').filter(({ id }) => matchesStack(id, stack))

export const grantsOf = (view: ReadView, stack: string): readonly StackGrant[] =>
  allowlistsOf(view, stack).flatMap(({ grants }) => grants)

export const grantedValues = (view: ReadView, stack: string, kind: GrantKind): string[] =>
  grantsOf(view, stack).flatMap((grant) => (grant.kind === kind ? grant.value : []))

/** Whether a grant names the object. Only the names of volumes are case-sensitive. */
export const isNameGranted = (view: ReadView, stack: string, kind: GrantKind, name: string): boolean =>
  grantedValues(view, stack, kind).some((v) =>
    kind === 'volume' ? v === name : v.toLowerCase() === name.toLowerCase(),
  )

/** The same for any of the caller's stacks. Clients look up what a stack file names, so its users have to see it. */
export function isGrantedTo(view: ReadView, { stacks }: Caller, kind: GrantKind, name: string): boolean {
  return view
    .list('stackAllowlist')
    .some(({ id }) => stacks.some((stack) => stacksOverlap(stack, id)) && isNameGranted(view, id, kind, name))
}

/** The value of the grant for exactly this port. */
export function portValue({ publishedPort, protocol }: PortConfig): string {
  if (publishedPort === 0) return AUTO_PORT
  return protocol === PortProtocol.TCP ? String(publishedPort) : `${publishedPort}/${PROTOCOLS[protocol]}`
}

export function coversPort(value: string, { publishedPort, protocol }: PortConfig): boolean {
  if (value === AUTO_PORT) return publishedPort === 0
  const [, first, last = first, name = 'tcp'] = PORTS.exec(value) ?? []
  return name === PROTOCOLS[protocol] && publishedPort >= Number(first) && publishedPort <= Number(last)
}

/** Whether two grants of ports have a port in common. */
export function portsOverlap(a: string, b: string): boolean {
  const [, firstA, lastA = firstA, protocolA] = PORTS.exec(a) ?? []
  const [, firstB, lastB = firstB, protocolB] = PORTS.exec(b) ?? []
  return protocolA === protocolB && Number(firstA) <= Number(lastB) && Number(firstB) <= Number(lastA)
}

/** `net.ipv4.*` covers all names below it. */
export const coversSysctl = (value: string, name: string): boolean =>
  NAMESPACED_SYSCTL.test(name) && (value.endsWith('*') ? name.startsWith(value.slice(0, -1)) : name === value)

/** Adds and revokes grants. @throws invalid `badGrant`; notFound `noSuchGrant` */
export function updateGrants(tx: Transaction, { stack, add, remove }: UpdateGrantsRequest): void {
  if (!STACK_NAME.test(stack))
    throw invalid(
      'badGrant',
      `invalid stack name "${printable(stack, 100)}": use up to 63 letters, digits, _ and -, and a final * for a pattern such as 'pr-*'`,
    )
  const stored = tx.get('stackAllowlist', stack)
  const byFlag = new Map(stored?.grants.map((grant) => [grantFlag(grant), grant]))
  for (const flag of new Set(remove.map(parseGrant).map(grantFlag)))
    if (!byFlag.delete(flag)) throw noSuchGrant(tx, stack, flag)
  for (const grant of add.map(parseGrant)) byFlag.set(grantFlag(grant), grant)
  if (byFlag.size > GRANTS_MAX)
    throw invalid('badGrant', `a stack can have at most ${GRANTS_MAX} grants: use port ranges and wildcard domains`)
  const grants = [...byFlag.values()]
  if (stored && grants.length === 0) tx.remove('stackAllowlist', stack)
  else if (stored) tx.update('stackAllowlist', { ...stored, grants })
  else if (grants.length > 0) tx.create('stackAllowlist', StackAllowlist.create({ id: stack, grants }))
}

function noSuchGrant(view: ReadView, stack: string, flag: string): Error {
  const pattern = allowlistsOf(view, stack).find(({ grants }) => grants.map(grantFlag).includes(flag))
  return notFound(
    'noSuchGrant',
    pattern
      ? `stack ${stack} has ${flag} by a pattern: revoke it for all its stacks with \`shoal stack revoke ${shellWord(pattern.id)} ${flag}\``
      : `stack ${stack} has no grant ${flag}: see \`shoal stack grants ${shellWord(stack)}\``,
  )
}

/** The grant in the form that is stored. @throws invalid `badGrant` */
export function parseGrant({ kind, value }: StackGrant): StackGrant {
  const known = GRANT_KINDS.find((k) => k === kind)
  if (!known)
    throw invalid('badGrant', `invalid kind of grant "${printable(kind, 100)}": use ${GRANT_KINDS.join(', ')}`)
  const { parse, remedy } = PARSERS[known]
  const parsed = parse(value.trim())
  if (parsed === null) throw invalid('badGrant', `invalid --${kind} "${printable(value, 200)}": ${remedy}`)
  return { kind, value: parsed }
}

/** Whether `shoal stack allow` accepts the grant. */
export const isGrantable = (kind: GrantKind, value: string): boolean => PARSERS[kind].parse(value) !== null

/** The command that adds the grants, quoted for a shell. */
export const allowCommand = (stack: string, grants: readonly StackGrant[]): string =>
  `shoal stack allow ${shellWord(stack)} ${[...new Set(grants.map(grantFlag))].join(' ')}`

/** The command that revokes a grant, quoted for a shell. */
export const revokeCommand = (stack: string, grant: StackGrant): string =>
  `shoal stack revoke ${shellWord(stack)} ${grantFlag(grant)}`

const grantFlag = ({ kind, value }: StackGrant): string => `--${kind} ${shellWord(value)}`

const parseName = (text: string): string | null => (OBJECT_NAME.test(text) ? text : null)

const parsePlugin = (text: string): string | null => (PLUGIN_NAME.test(text) ? withoutLatest(text) : null)

const LOCAL_DRIVERS = LOCAL_MOUNT_TYPES.map((type) => `local:${type}`)

const PARSERS: Readonly<Record<GrantKind, { parse(text: string): string | null; readonly remedy: string }>> = {
  port: {
    parse: parsePorts,
    remedy: `give a published port or a range from 1 to 65535, such as 8080, 53/udp or 8000-8010, or ${AUTO_PORT}`,
  },
  domain: {
    parse: (text) => (isDomainName(normalName(text).replace(/^\*\./, 'x.')) ? normalName(text) : null),
    remedy: 'give a name in ASCII without scheme, path or port, such as shop.example.com or *.example.com',
  },
  network: {
    parse: (text) => (isNodeLocalNetwork(text) ? null : parseName(text)),
    remedy: 'give the name of a network of the swarm; only admins may use the network host',
  },
  bind: {
    parse: parseBind,
    remedy: `give an absolute path on the hosts without . or .., and ${READ_ONLY} for read-only`,
  },
  'backup-target': { parse: parseName, remedy: `give the name of a backup target, or ${DEFAULT_TARGET}` },
  volume: { parse: parseName, remedy: 'give the name of a volume, without a template' },
  secret: { parse: parseName, remedy: 'give the name of a secret' },
  config: { parse: parseName, remedy: 'give the name of a config' },
  image: {
    parse: (text) =>
      isImageReference(text) && !text.includes('@') && stackOfImage(text) === null ? fullTag(text) : null,
    remedy: `give the name and tag of an image outside ${STACK_IMAGE_DOMAIN}, without a digest`,
  },
  sysctl: {
    parse: (text) => (NAMESPACED_SYSCTL.test(text) ? text : null),
    remedy:
      "give the name of a namespaced sysctl without a value, such as net.core.somaxconn, 'net.ipv4.*' or kernel.shmmax; set others on the hosts",
  },
  'cap-add': {
    parse: (text) => (CAPABILITIES.includes(`CAP_${shortCapability(text)}`) ? shortCapability(text) : null),
    remedy: 'give one Linux capability, such as IPC_LOCK; only admins may use ALL',
  },
  egress: { parse: parseAddressRange, remedy: RANGE_REMEDY },
  'log-driver': { parse: parsePlugin, remedy: 'give the name of a log driver or plugin, such as journald' },
  'volume-driver': {
    parse: (text) => (text.startsWith('local:') && !LOCAL_DRIVERS.includes(text) ? null : parsePlugin(text)),
    remedy: `give the name of a volume plugin, ${LOCAL_DRIVERS.join(', ')}, or local for any options`,
  },
}

function parsePorts(text: string): string | null {
  if (text.toLowerCase() === AUTO_PORT) return AUTO_PORT
  const [, from, to = from, protocol = 'tcp'] = PORTS.exec(text.toLowerCase()) ?? []
  const [first, last] = [Number(from), Number(to)]
  if (!(first >= 1 && first <= last && last <= 65_535)) return null
  return `${first}${last > first ? `-${last}` : ''}${protocol === 'tcp' ? '' : `/${protocol}`}`
}

export const withoutTrailingSlash = (path: string): string => path.replace(/(?<=.)\/$/, '')

/** A colon is refused, since SOURCE:TARGET is a likely mistake. */
function parseBind(text: string): string | null {
  const path = text.replace(/:r[ow]$/, '')
  const isPlain = path.length <= PATH_LENGTH_MAX && printable(path) === path && !/:|\{\{/.test(path)
  if (!isPlain || !path.startsWith('/') || posix.normalize(path) !== path) return null
  return withoutTrailingSlash(path) + (text.endsWith(READ_ONLY) ? READ_ONLY : '')
}
