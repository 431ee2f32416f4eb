import { hash } from 'node:crypto'
import { compareVersions } from '../common/version-order.js'
import { COMPOSE_VERSION } from './labels.js'
import { SERVICE_FIELDS, type Service } from './model.js'
import { type AnySchema, type Fields, jsonText, list, map, struct } from './schema.js'
import {
  BIND_FIELDS,
  ENDPOINT_FIELDS,
  FILE_REFERENCE_FIELDS,
  MOUNT_FIELDS,
  nullable,
  WATCH_FIELDS,
} from './service-fields.js'
import { fileMode, flag, text } from './values.js'

// Docker compose hashes the JSON of its Go types, so the hash changes when they do. Debian 13 builds version 2.26.1 with
// the types of 2.33. `COMPOSE_VERSION` stands for that build, and 2.26.0 for upstream builds of 2.26.

/** One version for each format of the hash, oldest first. */
export const HASH_VERSIONS: readonly string[] = [
  '2.26.0',
  COMPOSE_VERSION,
  '2.29.3', // without depends_on; devices are mappings
  '2.30.2', // without profiles
  '2.32.0', // develop.watch has exec
  '2.34.0', // file modes are octal strings; with label_file
  '2.36.0', // the keys of networks are sorted
  '5.0.0', // create_host_path is left out if it is true
  '5.1.0', // image mounts name their image by ID
  '5.5.0', // and by name again
]

const formatOf = (version: string): string =>
  version === COMPOSE_VERSION
    ? version
    : (HASH_VERSIONS.findLast((v) => v !== COMPOSE_VERSION && compareVersions(v, version) <= 0) ?? HASH_VERSIONS[0]!)

const without = (fields: Fields, ...keys: readonly (string | false)[]): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([key]) => !keys.includes(key)))

function schemaOf(format: string): AnySchema {
  const isSince = (version: string): boolean => compareVersions(format, version) >= 0
  const hasTypesOf = (version: string): boolean =>
    compareVersions(format === COMPOSE_VERSION ? '2.33.0' : format, version) >= 0
  const mode = hasTypesOf('2.34.0') ? { ...fileMode, json: (bits: number) => `"0${bits.toString(8)}"` } : fileMode
  const fileReferences = list(struct({ ...FILE_REFERENCE_FIELDS, mode }))
  const endpoint = Object.entries(ENDPOINT_FIELDS)
  if (hasTypesOf('2.36.0')) endpoint.sort(([a], [b]) => (a < b ? -1 : 1))
  const createHostPath = hasTypesOf('5.0.0') ? { ...flag, isZero: (creates: boolean) => creates } : flag
  const bind = struct({ ...BIND_FIELDS, create_host_path: createHostPath })
  const fields = {
    ...SERVICE_FIELDS,
    develop: struct({ watch: list(struct(without(WATCH_FIELDS, !hasTypesOf('2.32.0') && 'exec'))) }),
    configs: fileReferences,
    secrets: fileReferences,
    ...(hasTypesOf('2.29.3') ? {} : { devices: list({ ...text, json: deviceString as never }) }),
    networks: map(nullable(struct(Object.fromEntries(endpoint)))),
    volumes: list(struct({ ...MOUNT_FIELDS, bind })),
  }
  const unhashed = ['build', 'pull_policy', 'pull_refresh_after', 'scale']
  return struct(
    without(
      fields,
      ...unhashed,
      isSince('2.29.3') && 'depends_on',
      isSince('2.30.2') && 'profiles',
      !isSince('2.34.0') && 'label_file',
    ),
  )
}

/** Old versions hash a device as it was written. The long form has lost that, so this assumes the usual spelling. */
const deviceString = ({ source, target, permissions }: Record<string, string>): string =>
  jsonText(`${source}:${target}${permissions === 'rwm' ? '' : `:${permissions}`}`)

const schemas = new Map<string, AnySchema>()

/**
 * The value of the label com.docker.compose.config-hash, as this version of docker compose calculates it. A container
 * with another hash is replaced, so the hash leaves out how the image is built and the number of replicas. `imageIds`
 * has the IDs of mounted images by their names.
 */
export function configHash(
  s: Service,
  version: string = COMPOSE_VERSION,
  imageIds: Readonly<Record<string, string | undefined>> = {},
): string {
  const format = formatOf(version)
  const schema = schemas.getOrInsertComputed(format, () => schemaOf(format))
  const { replicas, ...deploy } = s.deploy ?? {}
  const volumes = s.volumes?.map((v) => {
    if (v.type === 'image' && format === '5.1.0') return { ...v, source: imageIds[v.source!] ?? v.source }
    // `z` in the short form of a named volume gives it a `bind` section.
    return v.type !== 'bind' && v.bind ? { ...v, bind: { create_host_path: false, ...v.bind } } : v
  })
  const pre_start = s.pre_start?.map((hook) => ({ ...hook, image: hook.image || s.image }))
  return hash('sha256', schema.json({ ...s, deploy: s.deploy && deploy, label_file: s.labelFiles, volumes, pre_start }))
}

/** Whether the hash of a service depends on the version of docker compose. */
export const hasVersionedHash = (s: Service): boolean =>
  Boolean(s.depends_on || s.profiles || s.develop || s.devices || s.labelFiles) ||
  [...(s.configs ?? []), ...(s.secrets ?? [])].some((f) => f.mode !== undefined) ||
  Object.values(s.networks ?? {}).some((endpoint) => Object.keys(endpoint ?? {}).length > 1) ||
  (s.volumes ?? []).some((v) => v.bind || v.type === 'image')
