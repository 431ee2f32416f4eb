import { hash, randomBytes } from 'node:crypto'
import { posix } from 'node:path'
import { BackupRepository, type BackupTarget } from '#proto'
import { invalid, notFound, type ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { BACKUP_KEY, BACKUP_KEY_PREFIX } from '../../common/rules/backup-key.js'
import { clusterMs, credentialLines, credentialValue } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** What is needed to open a target's repositories. */
export interface TargetAccess {
  readonly url: string
  readonly key: string
  /** restic's environment variables. */
  readonly credentials: Readonly<Record<string, string>>
}

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,63}$/
const URL_CHARS_MAX = 1024
const REQUIRED_CREDENTIALS = ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']
/** Any other variable could make restic run a program, or use another repository. */
const CREDENTIALS = [...REQUIRED_CREDENTIALS, 'AWS_SESSION_TOKEN', 'AWS_DEFAULT_REGION']
/** The S3 endpoints of providers that show a bucket's URL as BUCKET.ENDPOINT. */
const S3_ENDPOINTS = [
  String.raw`s3(?:[.-](?:dualstack\.)?[\w-]+)?\.(?:amazonaws\.com|backblazeb2\.com|wasabisys\.com|scw\.cloud|io\.cloud\.ovh\.net)`,
  String.raw`[\w-]+\.(?:digitaloceanspaces|linodeobjects|your-objectstorage)\.com`,
  String.raw`storage\.googleapis\.com`,
]
const VIRTUAL_HOSTED_URL = new RegExp(
  String.raw`^(?:s3:)?(?:(?:https?:)?//)?([\w.-]+)\.(${S3_ENDPOINTS.join('|')})(?::443)?(/.*[^/])?/*$`,
  'i',
)
/** The repository of the swarm's state. Its presence marks a location as a target. */
const STATE_REPOSITORY = 'swarm'
const IMAGE_REPOSITORY = 'images'
/** The host name in the snapshots of volumes. It stays the same when a volume moves. */
const VOLUME_HOST = 'shoal'

export const newKey = (): string => BACKUP_KEY_PREFIX + randomBytes(32).toString('hex')

/** Finds the key in a text, such as the saved output of `backup target add`. @throws invalid `badKey` */
export function parseKey(text: string): string {
  const [key] = BACKUP_KEY.exec(text) ?? []
  if (!key)
    throw invalid('badKey', `this is not a backup key: one has the form ${BACKUP_KEY_PREFIX} and 64 hexadecimal digits`)
  return BACKUP_KEY_PREFIX + key.slice(BACKUP_KEY_PREFIX.length).toLowerCase()
}

export function checkTargetName(name: string): void {
  if (!NAME.test(name))
    throw invalid('badName', `invalid target name "${printable(name, 80)}": use up to 64 of a-z, A-Z, 0-9, _, . and -`)
}

export const isDirectory = (url: string): boolean => url.startsWith('/')

/** A target's location in its normal form: an absolute path, or `s3:https://HOST/BUCKET[/PATH]`. @throws invalid */
export function parseTargetUrl(given: string): string {
  const text = given.trim().replace(/^local:/, '')
  // The messages below repeat the location, so it must not have a password.
  if (!isDirectory(text) && /[@?]/.test(text))
    throw invalid('badTarget', 'a target must not have credentials or a query in its URL: use --credentials')
  const bad = (why: string): ShoalError => invalid('badTarget', `invalid target "${printable(text, 200)}": ${why}`)
  if (text.length > URL_CHARS_MAX || printable(text) !== text) throw bad('it is too long, or has control characters')
  if (isDirectory(text)) {
    const path = posix.normalize(text).replace(/\/+$/, '')
    if (path === '') throw bad('use a directory of its own')
    return path
  }
  // Other tools write s3://BUCKET/PATH. A name without a dot or port is hardly a server's.
  const [, bucket, path] = /^s3:\/\/([^/.:]+)(\/.*)?$/i.exec(text) ?? []
  if (bucket) throw bad(`give the S3 server too, as in s3:https://s3.REGION.amazonaws.com/${bucket}${path ?? ''}`)
  const s3 = /^s3:(?:\/\/|(https?):\/\/)?([^/\s]+)\/+([^\s#]*[^/\s#])\/*$/i.exec(text)
  if (!s3 || /^https?:$/i.test(s3[2]!) || !URL.canParse(`http://${s3[2]}`)) {
    checkPathStyle(text)
    throw bad('give the absolute path of a mounted directory, or s3:https://HOST/BUCKET[/PATH]')
  }
  return `s3:${s3[1]?.toLowerCase() ?? 'https'}://${s3[2]}/${posix.normalize(s3[3]!)}`
}

/**
 * Refuses a provider's URL that has the bucket in its host name. restic would take the first part of the path for the
 * bucket, and fail with an unrelated error. @throws invalid `badTarget`, with the right form
 */
export function checkPathStyle(url: string): void {
  const [, bucket, endpoint, path = ''] = VIRTUAL_HOSTED_URL.exec(url) ?? []
  if (!bucket) return
  throw invalid(
    'badTarget',
    `invalid target "${printable(url, 200)}": the bucket belongs in the path, not in the host name: use s3:https://${endpoint}/${bucket}${path}`,
  )
}

/**
 * Reads lines of NAME=VALUE, as in an env file or AWS's credentials file. Messages quote nothing, since any part may be
 * a secret.
 *
 * @param source for messages: "secret s3"
 * @throws invalid `badCredentials`
 */
export function parseCredentials(data: Uint8Array, source: string): Record<string, string> {
  const credentials: Record<string, string> = {}
  for (const { number, name: given, text } of credentialLines(data)) {
    const where = `${source}, line ${number}`
    const name = given.toUpperCase().replace(/^(AWS_)?REGION$/, 'AWS_DEFAULT_REGION')
    if (!CREDENTIALS.includes(name))
      throw invalid('badCredentials', `${where}: expected NAME=VALUE with one of ${CREDENTIALS.join(', ')}`)
    const value = credentialValue(text, where)
    // Some servers let users choose any password as the secret key.
    if (name !== 'AWS_SECRET_ACCESS_KEY' && /\s/.test(value))
      throw invalid(
        'badCredentials',
        `${where}: ${name} has a space in it: put each variable on its own line, and "#" before a comment`,
      )
    credentials[name] = value
  }
  const missing = REQUIRED_CREDENTIALS.filter((name) => !credentials[name])
  if (missing.length > 0) throw invalid('badCredentials', `${source} has no ${missing.join(' and no ')}`)
  return credentials
}

/** The lines from which `parseCredentials` reads these values. */
export const credentialsText = (credentials: TargetAccess['credentials']): string =>
  Object.entries(credentials)
    .map(([name, value]) => {
      const quote = !/[\s"'$]/.test(value) ? '' : value.includes("'") ? '"' : "'"
      return `${name}=${quote}${value}${quote}\n`
    })
    .join('')

/** @throws invalid unless S3 has credentials and a directory has none. `flag` is the option that gives them. */
export function checkHasCredentials(url: string, hasCredentials: boolean, flag: string): void {
  if (isDirectory(url) && hasCredentials) throw invalid('badCredentials', `a directory needs no ${flag}`)
  if (!isDirectory(url) && !hasCredentials)
    throw invalid('badCredentials', `an S3 target needs ${flag} with ${REQUIRED_CREDENTIALS.join(' and ')}`)
}

/** Reads the credentials from their secret, so that a new version of it takes effect with the next run. */
export function accessOf(view: ReadView, { url, key, credentialsSecret: name }: BackupTarget): TargetAccess {
  if (name === '') return { url, key, credentials: {} }
  const spec = view.byName('secret', name)?.spec
  if (!spec)
    throw notFound('secretNotFound', `secret ${printable(name)} not found: create it with "shoal secret create"`)
  if (spec.driver || spec.templating)
    throw invalid('badCredentials', `secret ${name} has a driver or is a template: a target needs a plain secret`)
  return { url, key, credentials: parseCredentials(spec.data, `secret ${name}`) }
}

/** A node gets the password of one repository, from which neither the key nor other passwords follow. */
function repository({ url, key, credentials }: TargetAccess, path: string, host: string): BackupRepository {
  return BackupRepository.create({
    url: `${url}/${path}`,
    password: hash('sha256', `${path}:${key}`),
    credentials: { ...credentials },
    host,
    targetUrl: url,
    requiredFile: isDirectory(url) ? directoryLocation(url).requiredFile : '',
  })
}

/** What a node needs to look for a target's directory. It has no password. */
export const directoryLocation = (url: string): BackupRepository =>
  BackupRepository.create({ url, targetUrl: url, requiredFile: `${url}/${STATE_REPOSITORY}/config` })

export const volumeRepository = (access: TargetAccess, volume: string): BackupRepository =>
  repository(access, `volumes/${volume}`, VOLUME_HOST)

/** Only managers get its password. */
export const imageRepository = (access: TargetAccess): BackupRepository =>
  repository(access, IMAGE_REPOSITORY, VOLUME_HOST)

/** Retention applies to the snapshots of one cluster only. */
export const stateRepository = (access: TargetAccess, clusterId: string): BackupRepository =>
  repository(access, STATE_REPOSITORY, clusterId)

/** Which repository is at this location; null if it is none of a target. `volume` is "" for the state and the images. */
export function locateRepository(
  view: ReadView,
  url: string,
): { readonly target: string; readonly volume: string; readonly isImages: boolean } | null {
  for (const target of view.list('backupTarget')) {
    const path = url.startsWith(`${target.url}/`) ? url.slice(target.url.length + 1) : ''
    const volume = /^volumes\/([^/]+)$/.exec(path)?.[1] ?? ''
    const isImages = path === IMAGE_REPOSITORY
    if (volume !== '' || isImages || path === STATE_REPOSITORY) return { target: target.id, volume, isImages }
  }
  return null
}

/** The targets, in the order in which they were added. */
export const targetsOf = (view: ReadView): BackupTarget[] =>
  [...view.list('backupTarget')].sort((a, b) => clusterMs(a.meta?.createdAt) - clusterMs(b.meta?.createdAt))

/** The target of this name. For "", the first one that can be written, else the first. @throws notFound */
export function findTarget(view: ReadView, name: string): BackupTarget {
  const all = targetsOf(view)
  const target = name === '' ? (all.find((t) => !t.isReadOnly) ?? all[0]) : all.find((t) => t.id === name)
  if (target) return target
  const shown = printable(name, 80)
  throw notFound(
    'noBackupTarget',
    `there is no backup target${name && ` ${shown}`}: add one with "shoal backup target add ${shown || 'NAME'} LOCATION"`,
  )
}

/** Whether the name can be part of a repository's path. */
export const isVolumeName = (name: string): boolean => /^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$/.test(name)
