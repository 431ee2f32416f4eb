// `compose up` mounts the files of secrets and configs, so it accepts some that a swarm cannot store.
import { type Stats, statSync } from 'node:fs'
import { posix, relative } from 'node:path'
import { BACKUP_KEY } from '../../common/rules/backup-key.js'
import { labelReference } from '../../common/rules/domain-labels.js'
import type { FileReference, Project, Service } from '../../compose/index.js'
import { isBackupKeyFile } from '../backup-key-files.js'
import { Exit } from '../command.js'
import { payloadBytesMax } from '../secret/content.js'

type Kind = 'secret' | 'config'

/** A swarm refuses empty data, but not a template that expands to nothing. */
const EMPTY = { content: '{{""}}', template_driver: 'golang' }

/**
 * Returns the project with the secrets and configs that its services use. A directory or a file that is too large becomes a
 * read-only mount, and an executable file stays executable.
 */
export const withStorableFiles = (p: Project): Project => translateKind(translateKind(p, 'secret'), 'config')

/** Returns the project without the secrets and configs that none of its services uses. */
export function withUsedFiles(p: Project): Project {
  const used = (kind: Kind): Project['secrets'] =>
    Object.fromEntries(
      Object.entries(p[`${kind}s`]).filter(([key, { name }]) =>
        Object.values(p.services).some((s) => uses(s, kind, [key, name])),
      ),
    )
  return { ...p, secrets: used('secret'), configs: used('config') }
}

/** Refuses a config with a backup key, since everyone who may inspect a config can read it. @throws Exit */
export function checkConfigsForKeys({ configs }: Project): void {
  for (const [key, { file, content = '' }] of Object.entries(configs)) {
    const stats = file ? statOrNull(file) : null
    if (BACKUP_KEY.test(content) || (stats && isBackupKeyFile(file!, stats)))
      throw new Exit(
        1,
        `config ${key} has a backup key, which opens all data and secrets: remove the config, or if the service needs the key, give it as a secret`,
      )
  }
}

function translateKind(p: Project, kind: Kind): Project {
  const section = `${kind}s` as const
  const stored: Record<string, Project['secrets'][string]> = {}
  const localSources = new Map(p.localSources)
  const executables = new Set<string>()
  for (const [key, object] of Object.entries(p[section])) {
    if (!Object.values(p.services).some((s) => uses(s, kind, [key, object.name]))) continue
    const stats = object.file ? statOrNull(object.file) : null
    if (stats && (stats.isDirectory() || stats.size >= payloadBytesMax(kind)))
      localSources.set(object.file!, `./${relative(p.directory, object.file!)}`)
    else {
      const isEmpty = object.content === '' || object.file === '/dev/null' || (stats?.isFile() && stats.size === 0)
      stored[key] = isEmpty ? { ...object, ...EMPTY } : object
    }
    if (stats?.isFile() && stats.mode & 0o100) executables.add(key)
  }
  const asMount = ({ source = '', target }: FileReference): NonNullable<Service['volumes']>[number] => ({
    type: 'bind',
    source: p[section][source]!.file,
    target: posix.resolve(kind === 'secret' ? '/run/secrets' : '/', target || source),
    read_only: true,
  })
  const services = Object.entries(p.services).map(([name, s]) => {
    const all = s[section] ?? []
    const mounts = all.filter(({ source = '' }) => !stored[source]).map(asMount)
    const references = all
      .filter(({ source = '' }) => stored[source])
      .map((reference) => (executables.has(reference.source!) ? { mode: 0o555, ...reference } : reference))
    return [name, { ...s, [section]: references, volumes: [...(s.volumes ?? []), ...mounts] }]
  })
  return { ...p, [section]: stored, localSources, services: Object.fromEntries(services) }
}

/** Whether a service mounts the secret or config with one of these names, or has it in a label of its domain. */
function uses(s: Service, kind: Kind, names: readonly (string | undefined)[]): boolean {
  const inLabels = Object.entries({ ...s.labels, ...s.deploy?.labels }).map(([key, value]) =>
    labelReference(key, value),
  )
  return (
    (s[`${kind}s`] ?? []).some(({ source }) => source === names[0]) ||
    inLabels.some((reference) => reference?.kind === kind && names.includes(reference.name)) ||
    (kind === 'config' && s.credential_spec?.config === names[0])
  )
}

function statOrNull(path: string): Stats | null {
  try {
    return statSync(path)
  } catch {
    // The deploy reports the error when it reads the file.
    return null
  }
}
