import { isIP } from 'node:net'
import { type Int64, invalid, parseInt64, rangeText, ShoalError } from '../../common/index.js'
import { type ImagePlatform, parsePlatform } from '../../runtime/index.js'
import type { FrontendOptions } from './contract.js'
import { csvFields } from './values.js'

type Attributes = Readonly<Record<string, string>>

const refuse = (key: string, value: string, why: string): Error =>
  invalid('badOption', `invalid ${key} "${value}": ${why}`, { option: key, value })

/** The attributes whose names begin with `prefix`, by the rest of their names. */
const below = (attributes: Attributes, prefix: string): Record<string, string> =>
  Object.fromEntries(
    Object.entries(attributes).flatMap(([key, value]) =>
      key.startsWith(prefix) ? [[key.slice(prefix.length), value]] : [],
    ),
  )

const fields = (text: string | undefined): string[] => (text ? csvFields(text) : [])

function extraHosts(text: string | undefined): FrontendOptions['extraHosts'] {
  return fields(text).map((field) => {
    const equals = field.indexOf('=')
    const ip = field.slice(equals + 1).replace(/^\[(.*)\]$/, '$1')
    if (equals < 1 || isIP(ip) === 0) throw refuse('add-hosts', field, 'use NAME=ADDRESS')
    return { host: field.slice(0, equals).toLowerCase(), ip }
  })
}

function ulimits(text: string | undefined): FrontendOptions['ulimits'] {
  return fields(text).map((field) => {
    const [, name = '', first = '', second = first] = /^([a-z]+)=(-?\d+)(?::(-?\d+))?$/.exec(field) ?? []
    if (name === '') throw refuse('ulimit', field, 'use NAME=SOFT[:HARD]')
    const [soft, hard] = [parseInt64(first), parseInt64(second)]
    if (soft === null || hard === null) throw refuse('ulimit', field, `use limits ${rangeText('int64')}`)
    if (hard !== -1 && (soft === -1 || soft > hard))
      throw refuse('ulimit', field, 'the soft limit must be less than or equal to the hard limit')
    return { name, soft, hard }
  })
}

function platformOf(text: string, host: ImagePlatform): ImagePlatform {
  if (text.includes(',')) throw refuse('platform', text, 'one plan is for one platform')
  try {
    return parsePlatform(text) ?? host
  } catch (caught) {
    throw refuse('platform', text, ShoalError.from(caught).message)
  }
}

function sizeOf(text: string): Int64 | null {
  if (text === '' || text === '0') return null
  const bytes = parseInt64(text)
  if (bytes === null || bytes < 0) throw refuse('shm-size', text, 'use a number of bytes')
  return bytes
}

function hostnameOf(text: string): Pick<FrontendOptions, 'hostname'> {
  if (text === '') return {}
  if (!/^(?=.{1,63}$)[a-z\d](?:[a-z\d.-]*[a-z\d])?$/i.test(text))
    throw refuse('hostname', text, 'use up to 63 letters, digits, dots and hyphens')
  return { hostname: text }
}

const NETWORKS: Readonly<Record<string, FrontendOptions['network']>> = {
  '': 'default',
  default: 'default',
  sandbox: 'default',
  none: 'none',
  host: 'host',
}

/** The options for each platform that the client names. */
export function frontendOptionsOfAll(attributes: Attributes, host: ImagePlatform): FrontendOptions[] {
  const names = [...new Set((attributes.platform ?? '').split(',').map((name) => name.trim()))]
  const all = names.map((platform) => frontendOptions({ ...attributes, platform }, host))
  return all.length === 1 ? all : all.map((o) => ({ ...o, hasOtherPlatforms: true }))
}

/**
 * Reads a client's options for a Dockerfile frontend (`FrontendOpt`).
 *
 * @param host the platform that commands run on, which is also the image's if the client names none
 * @throws invalid `badOption`
 */
export function frontendOptions(attributes: Attributes, host: ImagePlatform): FrontendOptions {
  const noCache = attributes['no-cache']
  const mode = attributes['force-network-mode'] ?? ''
  const network = Object.hasOwn(NETWORKS, mode) ? NETWORKS[mode] : undefined
  if (!network) throw refuse('force-network-mode', mode, 'use default, none or host')
  return {
    target: attributes.target ?? '',
    platform: platformOf(attributes.platform ?? '', host),
    buildPlatform: host,
    buildArgs: below(attributes, 'build-arg:'),
    labels: below(attributes, 'label:'),
    noCache: noCache === undefined ? false : noCache === '' ? true : noCache.split(','),
    contexts: below(attributes, 'context:'),
    context: attributes[attributes.contextkey ?? 'context'] ?? '',
    extraHosts: extraHosts(attributes['add-hosts']),
    shmSizeBytes: sizeOf(attributes['shm-size'] ?? ''),
    ulimits: ulimits(attributes.ulimit),
    cgroupParent: attributes['cgroup-parent'] ?? '',
    network,
    ...(attributes.platform ? {} : { hasBasePlatform: true }),
    ...hostnameOf(attributes['build-arg:BUILDKIT_SANDBOX_HOSTNAME'] || attributes.hostname || ''),
  }
}
