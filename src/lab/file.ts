// Reads and writes lab files (docs/reference/lab.md, "The lab file").
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, isAbsolute, resolve } from 'node:path'
import { stringify } from 'yaml'
import { invalid } from '../common/errors.js'
import { parseDataPathMtu, parseDataPathName } from '../common/rules/data-path.js'
import { didYouMean } from '../common/suggest.js'
import { DocumentPath, isMapping, type Mapping, readDocuments, shown, substitute, type Tree } from '../compose/index.js'
import { enginePath } from './binaries.js'
import { checkEndpoints, type FaultSpec } from './faults.js'
import { isOwnPath, OWN_DIRS } from './host-mounts.js'
import { looksLikeFile } from './images.js'
import { checkWholeSites } from './nat.js'
import {
  checkLabName,
  checkName,
  HOSTS_MAX,
  type HostSpec,
  type LabHost,
  type LabPlan,
  type LabSpec,
  parseSubnet,
  planSpec,
  type SharedDirectory,
  type StackSpec,
} from './plan.js'
import { DEFAULT_SUBNET } from './preflight.js'
import type { LabRecord } from './record.js'
import {
  defaultRole,
  impairmentTexts,
  LINK_KEYS,
  parseCpus,
  parseDisk,
  parseImpairment,
  parseMemory,
  parsePublish,
  parseRole,
  publishText,
} from './values.js'

const FILE_BYTES_MAX = 1 << 20
const TOP_KEYS = [
  'name',
  'subnet',
  'ipv6-only',
  'disk',
  'internet',
  'gateway',
  'data-path',
  'data-path-mtu',
  'hosts',
  'sites',
  'simulated',
  'links',
  'publish',
  'shared',
  'images',
  'secrets',
  'stacks',
] as const
const HOST_KEYS = ['count', 'role', 'site', 'mapped-address', 'labels', 'cpus', 'memory', 'engine', 'settings'] as const
/** The lab gives these settings to each daemon as flags. */
const OWN_SETTINGS = ['data-root', 'exec-root', 'pidfile', 'hosts', 'cgroup-parent']

/** The content of a lab file. Name and subnet may be left to the command. */
export interface LabFile extends Omit<LabSpec, 'name' | 'subnet'> {
  readonly name?: string
  readonly subnet?: string
  readonly links: readonly FaultSpec[]
}

type Environment = Readonly<Record<string, string | undefined>>

/** A value of the file with its place. Its methods throw errors that have line and path. */
export class Value {
  constructor(
    readonly tree: Tree,
    readonly at: DocumentPath,
    private readonly env: Environment,
  ) {}

  /** Runs `work`, and reports its error at this value. */
  check<T>(work: () => T): T {
    try {
      return work()
    } catch (e) {
      return this.at.fail((e as Error).message)
    }
  }

  /** The value as a text, with variables replaced as in Compose files. */
  text(): string {
    const { tree } = this
    if (tree === null || typeof tree === 'object') return this.at.fail(`expected a single value, found ${shown(tree)}`)
    const unset = (name: string): never => {
      throw new Error(`variable ${name} is not set: set it, or write \${${name}:-DEFAULT}`)
    }
    return this.check(() => substitute(String(tree), (name) => this.env[name], unset))
  }

  parse<T>(parser: (text: string) => T): T {
    const text = this.text()
    return this.check(() => parser(text))
  }

  boolean(): boolean {
    const text = this.text()
    if (/^(true|yes|on)$/i.test(text)) return true
    return /^(false|no|off)$/i.test(text) ? false : this.at.fail(`expected true or false, found ${shown(text)}`)
  }

  list(): Value[] {
    const { tree } = this
    if (tree === null) return []
    if (!Array.isArray(tree)) return this.at.fail(`expected a list, found ${shown(tree)}`)
    return tree.map((item, i) => new Value(item, this.at.down(tree, i), this.env))
  }

  entries(): [string, Value][] {
    const { tree } = this
    if (tree === null) return []
    if (!isMapping(tree)) return this.at.fail(`expected a mapping, found ${shown(tree)}`)
    return Object.entries(tree).map(([key, item]) => [key, new Value(item, this.at.down(tree, key), this.env)])
  }

  /** A mapping with these keys only. Keys that begin with "x-" are for anchors. */
  fields<K extends string>(keys: readonly K[]): Partial<Record<K, Value>> {
    const entries = this.entries().filter(([key]) => !key.startsWith('x-'))
    for (const [key, value] of entries)
      if (!keys.includes(key as K)) value.at.fail(`unknown key${didYouMean(key, keys) || `; use ${keys.join(', ')}`}`)
    return Object.fromEntries(entries) as Partial<Record<K, Value>>
  }

  texts(): Record<string, string> {
    return Object.fromEntries(this.entries().map(([key, value]) => [key, value.tree === null ? '' : value.text()]))
  }

  /** The value as JSON, with variables replaced in its strings. */
  json(): unknown {
    if (Array.isArray(this.tree)) return this.list().map((item) => item.json())
    if (isMapping(this.tree)) return Object.fromEntries(this.entries().map(([key, item]) => [key, item.json()]))
    return typeof this.tree === 'string' ? this.text() : this.tree
  }
}

/** Reads the only YAML document of a file. @throws invalid */
export function readDocument(
  path: string,
  kind: 'a lab file' | 'an exercise file',
  warn: (text: string) => void,
): ReturnType<typeof readDocuments>[number] | undefined {
  const stats = statSync(path, { throwIfNoEntry: false })
  const file = `${kind.replace(/^an? /, '')} ${path}`
  if (!stats?.isFile()) throw invalid('noLabFile', `${file}: ${stats ? 'not a regular file' : 'no such file'}`)
  if (stats.size > FILE_BYTES_MAX) throw invalid('noLabFile', `${file}: larger than 1 MiB`)
  const [document, second] = readDocuments(readFileSync(path), path, warn)
  if (second) throw invalid('noLabFile', `${path}:${second.place.line}: ${kind} has one YAML document; remove this one`)
  return document
}

/** Reads a lab file. Relative paths in it begin at its directory. @throws invalid, with line and path */
export function readLabFile(path: string, env: Environment, warn: (text: string) => void): LabFile {
  const document = readDocument(path, 'a lab file', warn)
  if (!isMapping(document?.value) || !document.value.hosts)
    throw invalid(
      'noLabFile',
      `${path}:${document?.place.line ?? 1}: hosts: a lab file needs hosts, such as "hosts: { m: { count: 3 } }"`,
    )
  return readLab(new Value(document.value, DocumentPath.top, env), dirname(resolve(path)))
}

/** Reads the keys of a lab file, which have to include `hosts`. */
export function readLab(lab: Value, dir: string): LabFile {
  const top = lab.fields(TOP_KEYS)
  const existingFile = (text: string): string => {
    const file = resolve(dir, text)
    if (!statSync(file, { throwIfNoEntry: false })?.isFile()) throw new Error(`no such file: ${file}`)
    return file
  }
  // The rules about the whole lab are those of planSpec. Each is reported at the value that breaks it.
  const checkPlan = (value: Value, spec: Omit<LabSpec, 'name' | 'subnet'>): LabPlan =>
    value.check(() => planSpec({ name: 'lab', subnet: DEFAULT_SUBNET, ...spec }))
  const hosts: HostSpec[] = []
  for (const [key, value] of top.hosts!.entries())
    for (const host of readHosts(key, value, dir)) {
      if (hosts.some((h) => h.name === host.name)) value.at.fail(`host ${host.name} is defined twice`)
      if (hosts.push(host) > HOSTS_MAX) value.at.fail(`a lab has at most ${HOSTS_MAX} hosts`)
    }
  if (!hosts.some((h) => h.role === 'manager')) top.hosts!.at.fail('a lab needs a host with "role: manager"')
  checkPlan(top.hosts!, { hosts })
  const natSites = (top.sites?.entries() ?? []).flatMap(([site, value]) => {
    if (!hosts.some((h) => h.site === site)) value.at.fail(`no host has "site: ${site}": add one, or remove the site`)
    return value.fields(['nat']).nat?.boolean() ? [site] : []
  })
  const internet = top.internet?.boolean() ?? false
  const network = {
    ...(top['ipv6-only'] && { ipv6Only: top['ipv6-only'].boolean() }),
    ...(top['data-path'] && { dataPath: top['data-path'].parse(parseDataPathName) }),
    ...(top['data-path-mtu'] && { dataPathMtu: top['data-path-mtu'].parse(parseDataPathMtu) }),
    ...(natSites.length > 0 && { natSites }),
  }
  const planned = checkPlan(top.sites ?? top.hosts!, { hosts, ...network })
  if (top.internet) checkPlan(top.internet, { hosts, ...network, internet })
  const simulated = top.simulated?.parse((text) => {
    if (/^\d+$/.test(text)) return Number(text)
    throw new Error(`invalid number of simulated workers ${JSON.stringify(text)}: use a whole number`)
  })
  if (top.simulated) checkPlan(top.simulated, { hosts, ...network, simulated })
  const ports = top.publish?.list() ?? []
  const publish = ports.map((value) => value.parse(parsePublish))
  for (const [i, value] of ports.entries()) checkPlan(value, { hosts, ...network, publish: publish.slice(0, i + 1) })
  const readImage = (text: string): string => {
    if (text === '') throw new Error('expected the name of an image, or an archive')
    const isFile = looksLikeFile(text) || (existsSync(resolve(dir, text)) && statSync(resolve(dir, text)).isFile())
    return isFile ? existingFile(text) : text
  }
  const named = <T>(value: Value | undefined, read: (item: Value) => T): Record<string, T> =>
    Object.fromEntries(
      (value?.entries() ?? []).map(([name, item]) =>
        /^[a-zA-Z0-9][\w.-]*$/.test(name)
          ? [name, read(item)]
          : item.at.fail('use letters, digits, "_", "." and "-" in a name'),
      ),
    )
  top.name?.parse(checkLabName)
  return {
    ...(top.name && { name: top.name.text() }),
    ...(top.subnet && { subnet: top.subnet.parse(parseSubnet) }),
    ...(top.disk && { diskBytes: top.disk.parse(parseDisk) }),
    internet,
    ...(top.gateway?.boolean() && { gateway: true }),
    ...network,
    hosts,
    ...(simulated && { simulated }),
    links: (top.links?.list() ?? []).map((value) => readLink(value, planned.hosts)),
    publish,
    shared: (top.shared?.list() ?? []).map((value) => value.parse((text) => parseShared(text, dir))),
    images: (top.images?.list() ?? []).map((value) => value.parse(readImage)),
    secrets: named(top.secrets, (value) => {
      const { file, random } = value.fields(['file', 'random'])
      if (Boolean(file) === (random?.boolean() ?? false)) value.at.fail('give either "file: PATH" or "random: true"')
      return file?.parse(existingFile) ?? null
    }),
    stacks: named(top.stacks, (value): StackSpec => {
      const { file, environment } = isMapping(value.tree)
        ? value.fields(['file', 'environment'])
        : { file: value, environment: undefined }
      if (!file) return value.at.fail('a stack needs "file: PATH"')
      return { file: file.parse(existingFile), environment: environment?.texts() ?? {} }
    }),
  }
}

/** With `count`, the key is the prefix of numbered hosts. */
function readHosts(key: string, value: Value, dir: string): HostSpec[] {
  const fields = value.fields(HOST_KEYS)
  const { count, role, site, labels, cpus, memory, engine, settings } = fields
  const number = count?.parse((text) => {
    if (/^\d+$/.test(text) && Number(text) <= HOSTS_MAX) return Number(text)
    throw new Error(`invalid count ${JSON.stringify(text)}: use a whole number up to ${HOSTS_MAX}`)
  })
  const names = number === undefined ? [key] : Array.from({ length: number }, (_, i) => `${key}${i + 1}`)
  for (const name of names) value.check(() => checkName('host', name))
  site?.parse((text) => checkName('site', text))
  for (const [name, setting] of settings?.entries() ?? [])
    if (OWN_SETTINGS.includes(name)) setting.at.fail('the lab sets this itself: remove it')
  const spec = {
    role: role?.parse(parseRole) ?? defaultRole(key),
    ...(site && { site: site.text() }),
    ...(fields['mapped-address']?.boolean() && { hasMappedAddress: true }),
    ...(labels && { labels: labels.texts() }),
    ...(cpus && { cpus: cpus.parse(parseCpus) }),
    ...(memory && { memoryBytes: memory.parse(parseMemory) }),
    ...(engine && { engine: engine.parse((text) => enginePath(text, dir)) }),
    ...(settings?.tree && { settings: settings.json() as Mapping }),
  } satisfies Omit<HostSpec, 'name'>
  if (labels && spec.role === 'none') labels.at.fail('a host outside the swarm has no node labels: remove them')
  return names.map((name) => ({ name, ...spec }))
}

function readLink(value: Value, hosts: readonly LabHost[]): FaultSpec {
  const fields = value.fields(['between', 'one-way', ...LINK_KEYS])
  const [from, to, ...more] = (fields.between?.list() ?? []).map((group) => group.text().split(','))
  if (!fields.between || !from || !to || more.length > 0)
    return (fields.between ?? value).at.fail('a link needs two hosts or sites, such as "between: [a, b]"')
  fields.between.check(() => checkEndpoints({ from, to }, hosts))
  fields.between.check(() => checkWholeSites([{ from, to }], hosts))
  const properties = LINK_KEYS.flatMap((key) => fields[key]?.parse((text) => parseImpairment({ [key]: text })) ?? [])
  if (properties.length === 0) value.at.fail(`a link needs at least one of ${LINK_KEYS.join(', ')}`)
  return { from, to, oneWay: fields['one-way']?.boolean() ?? false, impairment: Object.assign({}, ...properties) }
}

/** Parses [SOURCE:]TARGET. */
function parseShared(text: string, dir: string): SharedDirectory {
  const [path = '', source, ...more] = text.split(':').reverse()
  const target = resolve('/', path)
  if (!isAbsolute(path) || more.length > 0 || source === '')
    throw new Error(
      `invalid directory ${JSON.stringify(text)}: use [SOURCE:]TARGET with an absolute target, such as /mnt/nfs`,
    )
  if (target === '/etc/shoal') throw new Error('/etc/shoal has the settings of each host: share a directory below it')
  if (source === undefined) return { target }
  if (!isOwnPath(target))
    throw new Error(`${target} is the machine's directory: use a target below ${OWN_DIRS.join(', ')}`)
  return { source: resolve(dir, source), target }
}

/** The file that describes a lab as it is, with its links. Partitions are not part of a file. */
export function labFileText({ plan, faults }: LabRecord, labEngine: string | undefined): string {
  const hosts = plan.hosts.map((host) => {
    const { name, role, site, hasMappedAddress, labels, cpus, memoryBytes, engine = labEngine, settings } = host
    const memory = sizeText(memoryBytes)
    return [name, { role, site, 'mapped-address': hasMappedAddress, labels, cpus, memory, engine, settings }]
  })
  const links = faults.flatMap(({ from, to, oneWay, impairment }) =>
    impairment
      ? { between: [from.join(), to.join()], 'one-way': oneWay || undefined, ...impairmentTexts(impairment) }
      : [],
  )
  const secrets = Object.entries(plan.secrets ?? {}).map(([name, file]) => [name, file ? { file } : { random: true }])
  const sections = {
    hosts: Object.fromEntries(hosts),
    sites: Object.fromEntries(plan.hosts.flatMap((h) => (h.natAddress ? [[h.site, { nat: true }]] : []))),
    links,
    publish: plan.publish?.map(publishText),
    shared: plan.shared?.map(({ source, target }) => (source ? `${source}:${target}` : target)),
    images: plan.images,
    secrets: Object.fromEntries(secrets),
    stacks: plan.stacks,
  }
  const used = Object.entries(sections).filter(([, section]) => Object.keys(section ?? {}).length > 0)
  const file = {
    name: plan.name,
    subnet: plan.subnet,
    'ipv6-only': plan.ipv6Only || undefined,
    disk: sizeText(plan.diskBytes),
    internet: plan.internet || undefined,
    gateway: plan.gateway,
    'data-path': plan.dataPath,
    'data-path-mtu': plan.dataPathMtu,
    simulated: plan.simulated || undefined,
    ...Object.fromEntries(used),
  }
  const escaped = (_: unknown, value: unknown): unknown =>
    typeof value === 'string' ? value.replaceAll('$', '$$$$') : value
  return stringify(file, escaped, { aliasDuplicateObjects: false })
}

const sizeText = (bytes: number | undefined): string | number | undefined =>
  bytes && (bytes % 2 ** 20 === 0 ? `${bytes / 2 ** 20}m` : bytes)
