import { hash } from 'node:crypto'
import { existsSync, realpathSync, statSync } from 'node:fs'
import { hostname } from 'node:os'
import { resolve } from 'node:path'
import type { CacheOption, Definition } from '#proto/buildkit'
import { fileTooLarge, readBounded } from '../../common/bounded-read.js'
import { commaFields } from '../../common/comma-fields.js'
import type { Int64 } from '../../common/int64.js'
import { namedFields } from '../../common/named-fields.js'
import { proxyVariables } from '../client-proxies.js'
import { Exit, pairs } from '../command.js'
import { ulimit } from '../container/create-options.js'
import { isRemote } from './build-context.js'
import type { BuildFlags } from './flags.js'
import { type BuildInput, openInput } from './input.js'
import { digestInLayout } from './oci-layout.js'
import { type Output, readOutput } from './outputs.js'
import type { SessionResources } from './session-services.js'

/** The size limit of a build secret, as in BuildKit. */
const SECRET_BYTES_MAX = 500 * 1024

/** A solve request: the frontend attributes, and the resources that the client's session provides. */
export interface BuildRequest {
  readonly attributes: Readonly<Record<string, string>>
  readonly offered: SessionResources
  readonly cacheFrom: readonly CacheOption[]
  readonly cacheTo: readonly CacheOption[]
  readonly entitlements: readonly string[]
  /** Results of other builds that this one uses, by name. */
  readonly inputs: Readonly<Record<string, Definition>>
  /** Stable for one directory on one host. The daemon caches transferred files under this key. */
  readonly sharedKey: string
  /** Removes the temporary files. */
  readonly close: () => void
}

/** What is known about the engine and this program. */
export interface RequestEnvironment {
  /** The engine's address, which chooses the proxies. */
  readonly engine: string
  readonly stdin: NodeJS.ReadStream
  /** The address for `--add-host NAME:host-gateway`. */
  readonly hostGateway: () => Promise<string>
  /** The variables that secrets are read from. The default is this process's environment. */
  readonly secretVariables?: NodeJS.ProcessEnv | undefined
}

/** Makes the request for a build from its flags. */
export async function readRequest(path: string, f: BuildFlags, place: RequestEnvironment): Promise<BuildRequest> {
  const input = await openInput(path, f.file ?? '', place.stdin)
  const contexts = namedContexts(f.buildContext)
  const outputs = outputsOf(f)
  const tags = (f.tag ?? []).join()
  const annotations = annotationAttributes(f.annotation)
  const named = outputs.map((o): Output => {
    const notes = ['moby', 'oci', 'docker'].includes(o.type) ? annotations : {}
    return { ...o, attributes: { ...(tags ? { name: tags } : {}), ...notes, ...o.attributes } }
  })
  const cacheFrom = (f.cacheFrom ?? []).flatMap((text) => cacheOption('cache-from', text))
  const cacheTo = (f.cacheTo ?? []).flatMap((text) => cacheOption('cache-to', text))
  const layouts = [...contexts.layouts, ...cacheLayouts(cacheFrom, 'src'), ...cacheLayouts(cacheTo, 'dest')]
  for (const { layout } of outputs) if (layout) layouts.push(['export', layout])
  return {
    attributes: {
      ...input.attributes,
      ...contexts.attributes,
      ...(await optionsOf(f, place)),
    },
    offered: {
      folders: new Map([...input.folders, ...contexts.folders]),
      excludes: f.exclude ?? [],
      uploads: input.uploads,
      secrets: new Map((f.secret ?? []).map((text) => readSecret(text, place.secretVariables))),
      agents: new Map((f.ssh ?? []).map(readAgent)),
      outputs: named,
      layouts: new Map(layouts),
    },
    cacheFrom,
    cacheTo,
    inputs: {},
    entitlements: [...(f.allow ?? []).flatMap(commaFields), ...(f.network === 'host' ? ['network.host'] : [])],
    sharedKey: sharedKeyOf(input, path),
    close: input.close,
  }
}

function outputsOf(f: BuildFlags): Output[] {
  const given = (f.output ?? []).map(readOutput)
  if (f.push && given.every((o) => o.type !== 'moby')) given.push(readOutput('type=registry'))
  if (f.load && given.every((o) => o.type !== 'moby')) given.push(readOutput('type=docker'))
  if (given.length === 0) given.push(readOutput('type=image'))
  // The engine has no exporter of this name, and nothing is to be exported.
  return given
    .filter((o) => o.type !== 'cacheonly')
    .map((o) => (f.push && o.type === 'moby' ? { ...o, isPushed: true } : o))
}

async function optionsOf(f: BuildFlags, place: RequestEnvironment): Promise<Record<string, string>> {
  const args = pairsOrEnvironment(f.buildArg)
  const proxies = proxyVariables(place.engine, Object.keys(args))
  const below = (prefix: string, all: Record<string, string>): Record<string, string> =>
    Object.fromEntries(Object.entries(all).map(([name, value]) => [`${prefix}:${name}`, value]))
  const set = (name: string, value: string | Int64 | undefined): Record<string, string> =>
    value === undefined || value === '' ? {} : { [name]: String(value) }
  const limits = (f.ulimit ?? []).map((text) => ulimit(text) as { Name: string; Soft: Int64; Hard: Int64 })
  const hosts = await Promise.all((f.addHost ?? []).map((text) => hostField(text, place)))
  return {
    ...set('target', f.target),
    ...set('platform', f.platform),
    ...below('build-arg', { ...proxies, ...args }),
    ...below('label', pairs(f.label)),
    ...(f.cache ? {} : { 'no-cache': '' }),
    ...(f.cache ? set('no-cache', f.noCacheFilter?.flatMap(commaFields).join()) : {}),
    ...(f.pull ? { 'image-resolve-mode': 'pull' } : {}),
    ...set('force-network-mode', f.network === 'default' ? '' : f.network),
    ...set('shm-size', f.shmSize),
    ...set('cgroup-parent', f.cgroupParent),
    ...set('ulimit', limits.map((l) => `${l.Name}=${l.Soft}:${l.Hard}`).join()),
    ...set('add-hosts', hosts.join()),
    ...attestations(f),
  }
}

/** Parses NAME:ADDRESS or NAME=ADDRESS. An address may have colons too. */
async function hostField(text: string, place: RequestEnvironment): Promise<string> {
  const [, name, address] = /^([^:=]+)[:=](.+)$/.exec(text) ?? []
  if (!name || !address) throw new Exit(1, `bad format for add-host: "${text}": use NAME:ADDRESS`)
  if (address !== 'host-gateway') return `${name}=${address}`
  const gateway = await place.hostGateway()
  if (!gateway) throw new Exit(1, 'failed to resolve host-gateway: specify an IP address instead')
  return `${name}=${gateway}`
}

function attestations({ attest = [], provenance, sbom }: BuildFlags): Record<string, string> {
  const all = attest.map((text) => namedFields('attest', text))
  const short = (type: string, value: string | undefined): void => {
    if (value === undefined) return
    if (/^(?:true|false)$/.test(value)) all.push({ type, disabled: String(value === 'false') })
    else all.push({ type, ...namedFields(type, value) })
  }
  short('provenance', provenance)
  short('sbom', sbom)
  return Object.fromEntries(
    all
      .filter((a) => a.disabled !== 'true')
      .map(({ type, disabled: _, ...rest }) => [
        `attest:${type}`,
        Object.entries(rest)
          .map(([k, v]) => `${k}=${v}`)
          .join(),
      ]),
  )
}

/** A map from NAME=VALUE. NAME alone gets the caller's value, and is left out if there is none. */
const pairsOrEnvironment = (all: readonly string[] = []): Record<string, string> =>
  Object.fromEntries(
    all.flatMap((a): [string, string][] => {
      const at = a.indexOf('=')
      if (at >= 0) return [[a.slice(0, at), a.slice(at + 1)]]
      return process.env[a] === undefined ? [] : [[a, process.env[a]]]
    }),
  )

function namedContexts(all: readonly string[] = []) {
  const attributes: Record<string, string> = {}
  const folders = new Map<string, string>()
  const layouts: [string, string][] = []
  for (const text of all) {
    const at = text.indexOf('=')
    if (at < 1) throw new Exit(1, `invalid context value: ${text}, expected key=value`)
    const [name, value] = [text.slice(0, at), text.slice(at + 1)]
    if (value.startsWith(LAYOUT)) {
      const { root, digest } = parseLayoutReference(value.slice(LAYOUT.length))
      // The directory's path cannot be the store's name, which becomes part of a reference and must be lower-case.
      const store = `layout${layouts.length}`
      layouts.push([`oci:${store}`, root])
      attributes[`context:${name}`] = `${LAYOUT}${store}@${digest}`
      continue
    }
    if (isRemote(value) || /^(?:docker-image|oci-layout|target|input):/.test(value)) {
      attributes[`context:${name}`] = value
      continue
    }
    if (!existsSync(value) || !statSync(value).isDirectory())
      throw new Exit(
        1,
        `failed to get build context path: "${value}" is not a directory, image (docker-image://) or URL`,
      )
    attributes[`context:${name}`] = `local:${name}`
    folders.set(name, realpathSync(value))
  }
  return { attributes, folders, layouts }
}

const LAYOUT = 'oci-layout://'

/** Parses "DIR", "DIR:TAG" or "DIR@DIGEST". */
function parseLayoutReference(text: string): { readonly root: string; readonly digest: string } {
  const [, path = '', tag = '', given = ''] = /^(.+?)(?::([\w][\w.-]*))?(?:@(sha256:[0-9a-f]{64}))?$/.exec(text) ?? []
  const digest = given || digestInLayout(path, tag)
  if (digest === '')
    throw new Exit(1, `${LAYOUT}${text}: no image${tag ? ` with the tag ${tag}` : ''} in that directory`)
  return { root: resolve(path), digest }
}

/** The directories of `type=local` caches, by their content store ids. */
const cacheLayouts = (all: readonly CacheOption[], key: 'src' | 'dest'): [string, string][] =>
  all.flatMap(({ type, attributes }): [string, string][] => {
    const folder = attributes[key]
    return type === 'local' && folder ? [[`local:${folder}`, resolve(folder)]] : []
  })

/** Parses "NAME=VALUE" or "index,manifest[linux/amd64]:NAME=VALUE". */
function annotationAttributes(all: readonly string[] = []): Record<string, string> {
  const levels = String.raw`(?:index|manifest)(?:-descriptor)?(?:\[[^\]]*\])?`
  const form = new RegExp(`^(?:(${levels}(?:,${levels})*):)?([^=]+)=([\\s\\S]*)$`)
  return Object.fromEntries(
    all.flatMap((text) => {
      const [, where = 'manifest', name = '', value = ''] = form.exec(text) ?? []
      if (name === '') throw new Exit(1, `invalid annotation "${text}", expected key=value`)
      return where.split(',').map((level) => {
        const [, kind = '', descriptor = '', platform = ''] = /^(\w+)(-descriptor)?(\[.*\])?$/.exec(level)!
        return [
          `annotation${kind === 'index' ? '-index' : descriptor ? '-manifest' : ''}${descriptor}${platform}.${name}`,
          value,
        ]
      })
    }),
  )
}

/** A secret's id and reader. It is read on demand, but a missing file is reported at once. */
function readSecret(text: string, variables = process.env): [string, () => Uint8Array] {
  const { id, src, source, env, type } = namedFields('secret', text)
  if (!id) throw new Exit(1, `invalid secret "${text}": it needs an id, as in id=mysecret,src=FILE`)
  const file = src ?? source
  const variable = env ?? (type === 'env' ? (file ?? id) : file === undefined && variables[id] !== undefined ? id : '')
  if (variable && type !== 'file') {
    const value = variables[variable]
    if (value === undefined) throw new Exit(1, `secret ${id}: environment variable ${variable} is not set`)
    return [id, () => Buffer.from(value)]
  }
  const path = resolve(file ?? id)
  const stat = statSync(path, { throwIfNoEntry: false })
  if (!stat) throw new Exit(1, `failed to stat ${path}: no such file or directory`)
  if (stat.isDirectory()) throw new Exit(1, `secret ${id}: ${path} is a directory, not a file`)
  if (stat.size > SECRET_BYTES_MAX) throw fileTooLarge(`secret ${id}: ${path}`, SECRET_BYTES_MAX, stat.size)
  return [id, () => readBounded(path, SECRET_BYTES_MAX)]
}

function readAgent(text: string): [string, string] {
  const [, id = '', path = process.env.SSH_AUTH_SOCK ?? ''] = /^([^=]*)(?:=(.*))?$/.exec(text)!
  if (path === '')
    throw new Exit(1, `invalid empty ssh agent socket for "${id}": make sure SSH_AUTH_SOCK is set (ssh-agent, ssh-add)`)
  if (!statSync(path, { throwIfNoEntry: false })?.isSocket())
    throw new Exit(1, `--ssh ${text}: ${path} is not an SSH agent socket: add keys with ssh-add, use its socket`)
  return [id || 'default', path]
}

/** Parses a cache option. A directory without a cache is skipped; the first build creates it. */
function cacheOption(flag: 'cache-from' | 'cache-to', text: string): CacheOption[] {
  if (!text.includes('=')) return [{ type: 'registry', attributes: { ref: text } }]
  const { type, ...attributes } = namedFields(flag, text)
  if (!type) throw new Exit(1, `type required form of "--${flag}": "${text}" has none`)
  if (type !== 'local') return [{ type, attributes }]
  const place = flag === 'cache-from' ? 'src' : 'dest'
  const folder = attributes[place]
  if (!folder) throw new Exit(1, `--${flag} ${text}: ${place} is required for local cache`)
  if (flag === 'cache-to') return [{ type, attributes }]
  const digest = attributes.digest ?? digestInLayout(folder, attributes.tag ?? '')
  return digest === '' ? [] : [{ type, attributes: { ...attributes, digest } }]
}

const sharedKeyOf = (input: BuildInput, path: string): string =>
  hash('sha256', [hostname(), input.folders.get('context') ?? path].join('\0'))
