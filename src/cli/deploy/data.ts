// The part of `shoal deploy` that sends writable paths to their volumes (docs/internals/project-data.md).

import { resolve } from 'node:path'
import type { PathPlan, PlanJson } from '../../common/api/project-plan.js'
import { SOURCE_LABEL } from '../../common/rules/source-label.js'
import { humanSize } from '../../common/size.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { confirm } from '../stack/confirm.js'
import { isInteractive } from '../stdin.js'
import { workingDirectory } from '../working-directory.js'
import type { DataSource, DeployContext } from './contract.js'
import { uploadSource } from './data-copy.js'
import type { ScannedSource } from './data-source.js'
import { createVolumes, waitForVolume } from './data-volumes.js'
import { onImportNode } from './imports.js'
import { resolveSource } from './local-source.js'
import { findLocalWriter } from './local-writers.js'

/** Finds the path that a flag names, relative to the working directory or to the project. */
export const findPath = <T extends Pick<DataSource, 'path' | 'displayPath'>>(
  project: Project,
  all: readonly T[],
  given: string,
): T | undefined =>
  all.find(({ path }) => path === resolve(workingDirectory(), given) || path === resolve(given)) ??
  all.find(({ path, displayPath }) => path === resolve(project.directory, given) || displayPath === given)

/** Finds the writable path that a flag names. @throws Exit if there is none */
export function findSource(project: Project, sources: readonly DataSource[], flag: string, given: string): DataSource {
  const found = findPath(project, sources, given)
  if (found) return found
  const choices = sources.map(({ displayPath }) => displayPath).join(', ')
  throw new Exit(
    1,
    `${flag} ${given}: not a writable path of the project: ${choices ? `name one of ${choices}` : 'it has none'}`,
  )
}

export const pathPlanOf = ({ Paths }: PlanJson, source: string): PathPlan =>
  Paths.find(({ Source }) => Source === source)!

/** Adds a path's version to its volume's labels, and has the mounts fit the file or directory that it will have. */
export function withVersion(project: Project, source: DataSource, { Version, FileName }: PathPlan): Project {
  const key = source.volumeKey
  const volume = { ...project.volumes[key], labels: { ...project.volumes[key]!.labels, [SOURCE_LABEL]: Version } }
  const labelled = { ...project, volumes: { ...project.volumes, [key]: volume } }
  if (FileName === (source.fileName ?? '')) return labelled
  const services = Object.entries(project.services).map(([name, service]) => {
    const volumes = service.volumes?.map((mount) =>
      mount.source === key && (mount.volume?.subpath ?? '') === (source.fileName ?? '')
        ? { ...mount, volume: { ...mount.volume, subpath: FileName || undefined } }
        : mount,
    )
    return [name, { ...service, volumes }]
  })
  return { ...labelled, services: Object.fromEntries(services) }
}

/** Refuses to copy a directory that a container of this machine may be writing to, such as a running database's. */
export function checkLocalWriters(project: Project, sources: readonly ScannedSource[], plan: PlanJson): void {
  for (const { source, json } of sources) {
    const isCopied = ['copy', 'replace'].includes(pathPlanOf(plan, json.Volume).Action)
    const isDirectorySent = json.Parts.some(
      ({ Reason, Digest, SizeBytes }) => Reason === 'replace' && !Digest && SizeBytes > 0,
    )
    const writer = (isCopied || isDirectorySent) && findLocalWriter(resolveSource(source, project.directory))
    if (writer)
      throw new Exit(
        1,
        `${source.displayPath} is in use by ${writer} in a container on this machine: stop it, as with "docker --context default compose stop", and run the command again`,
      )
  }
}

/** Warns of the services that could not use a path that is sent, or that starts empty. */
export async function warnOfAccess(
  deploy: DeployContext,
  sources: readonly ScannedSource[],
  plan: PlanJson,
): Promise<void> {
  for (const { local, json, isNew } of sources) {
    const { Action } = pathPlanOf(plan, json.Volume)
    if (Action === 'take_over' || (Action === 'keep' && !isNew)) continue
    for (const warning of (await local?.accessWarnings()) ?? []) deploy.context.warn(warning)
  }
}

/** Asks before a large first copy, unless `--data` has answered. */
export async function confirmCopies(deploy: DeployContext, { Uploads }: PlanJson): Promise<void> {
  const large = Uploads.filter(({ NeedsConfirmation }) => NeedsConfirmation)
  if (large.length === 0 || deploy.flags.data === 'copy') return
  const list = large.map(({ Path, SizeBytes }) => `${Path} (${humanSize(SizeBytes, 3)})`).join(', ')
  const remedy = 'use --data copy to copy it to the cluster, or --data empty to start without it'
  if (!isInteractive()) throw new Exit(1, `the project has local data in ${list}: ${remedy}`)
  if (!(await confirm(deploy, `Copy ${list} to the cluster?`))) throw new Exit(1, `nothing was deployed: ${remedy}`)
}

/** Creates the volumes that the plan fills, and uploads their paths. Returns the paths as they are afterwards. */
export async function sendSources(
  deploy: DeployContext,
  project: Project,
  sources: readonly ScannedSource[],
  plan: PlanJson,
): Promise<ScannedSource[]> {
  const uploads = sources.filter(({ json }) => plan.Uploads.some(({ Path }) => Path === json.Path))
  const imports = plan.Imports.filter(({ NodeID }) => NodeID !== '')
  const create = (placed: Project): Promise<void> => createVolumes(deploy, placed, plan.Takeover?.HomeNodeID ?? '')
  // The data stays on its host, unless that cannot be the home.
  if (imports[0]) await create(onImportNode(project, imports[0])).catch(() => create(project))
  else if (uploads.length > 0 || plan.Takeover) await create(project)
  for (const { Volume } of imports) await waitForVolume(deploy, Volume)
  for (const { Volume } of plan.Takeover?.Copies ?? []) await waitForVolume(deploy, Volume)
  for (const scanned of uploads) await uploadSource(deploy, scanned, pathPlanOf(plan, scanned.json.Volume))
  return sources.map((scanned) =>
    uploads.includes(scanned) ? { ...scanned, json: { ...scanned.json, IsSent: true } } : scanned,
  )
}
