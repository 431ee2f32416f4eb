// The migrations of a project's own code, and the services that can reach its data (docs/internals/rehearsals.md, "The method"). Pure.
import { hash } from 'node:crypto'
import { MountType, type ProjectCode, type ProjectManifest, type ServiceSpec } from '#proto'
import { containerWords } from '../../common/rules/container-words.js'
import { SOURCE_LABEL } from '../../common/rules/source-label.js'
import { networksOf, specName } from '../objects/index.js'

/** Returns what a service runs in its image: its command, and its init containers. */
export function commandOf({ task }: ServiceSpec): unknown[] {
  const { command, args, host } = task!.container!
  return [command, args, (host?.compose?.preStart ?? []).map((hook) => [hook.image, hook.command])]
}

/** Returns the versions of the project's files that a service mounts, by their targets. */
export function mountedFilesOf({ task }: ServiceSpec): Map<string, string> {
  const { mounts, configs } = task!.container!
  return new Map([
    ...mounts.flatMap(({ type, source, target, volumeLabels }) => {
      const version = type === MountType.IMAGE ? source : volumeLabels[SOURCE_LABEL]
      return version ? [[target, version] as const] : []
    }),
    ...configs.map(({ configName, target }) => [target?.name ?? configName, configName] as const),
  ])
}

/** Identifies the code of a service: its image, its command and its mounted files. */
export function codeDigest(spec: ServiceSpec): string {
  const code = [spec.task!.container!.image, commandOf(spec), [...mountedFilesOf(spec)].map(String).sort()]
  return hash('sha256', JSON.stringify(code), 'base64url').slice(0, 16)
}

/** Returns what a manifest says about a service's code, unless the service has got other code since. */
export function codeOf(manifest: ProjectManifest | null | undefined, spec: ServiceSpec): ProjectCode | undefined {
  const code = manifest?.code.find(({ service }) => service === specName(spec))
  return code && spec.task?.container && code.codeDigest === codeDigest(spec) ? code : undefined
}

/**
 * Returns the digest of all migrations of some code; "" if it has none that are recognized. It ends with its dot for a third party's
 * image. It also does before a build, and is then a prefix of the final one.
 */
export const migrationsDigest = (code: ProjectCode | undefined): string =>
  code?.sourcesDigest ? `${code.sourcesDigest}.${code.imageDigest}` : ''

/** Ties what a request says about code to the specifications that it deploys. */
export const withCodeDigests = (code: readonly ProjectCode[], specs: readonly ServiceSpec[]): ProjectCode[] =>
  code.flatMap((entry) => {
    const spec = specs.find((other) => specName(other) === entry.service)
    return spec?.task?.container ? { ...entry, codeDigest: codeDigest(spec) } : []
  })

/** Whether a service can write to a volume or to a path of its host. */
export const writesVolume = ({ task }: ServiceSpec): boolean =>
  (task?.container?.mounts ?? []).some(
    ({ type, readonly }) => !readonly && (type === MountType.VOLUME || type === MountType.BIND),
  )

/** Whether a service names one of `specs` in its `depends_on`, its variables or its command. */
export function namesAnyOf(
  spec: ServiceSpec,
  specs: readonly ServiceSpec[],
  manifest?: ProjectManifest | null,
): boolean {
  const { env, command, args } = spec.task!.container!
  const dependencies = manifest?.services.find(({ service }) => service === specName(spec))?.dependsOn ?? []
  const words = new Set([
    ...containerWords(env, [...command, ...args]),
    ...dependencies.map(({ service }) => service.toLowerCase()),
  ])
  const isNamed = (other: ServiceSpec): boolean =>
    [specName(other), ...networksOf(other).flatMap(({ aliases }) => aliases)].some((name) =>
      words.has(name.toLowerCase()),
    )
  return specs.some(isNamed)
}
