// The step of `shoal deploy` that fills the volumes of writable paths (docs/internals/project-data.md).

import { resolve } from 'node:path'
import { SOURCE_LABEL } from '../../common/rules/source-label.js'
import { SMALL_SOURCE_BYTES, type VersionInfo } from '../../common/rules/volume-source.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { workingDirectory } from '../working-directory.js'
import type { DataSource, DeployContext, PlannedStep } from './contract.js'
import { checkLocalWriters, checkOtherData, confirmCopies } from './data-checks.js'
import { importFromHost, uploadSource } from './data-copy.js'
import { localInfo, planLine, planSource, type SourcePlan, scanLocal } from './data-source.js'
import { createVolumes, newVersionId, sourceStatus, waitForVolume } from './data-volumes.js'
import { planTakeover, type Takeover } from './takeover.js'
import { withTakeoverHostnames } from './takeover-hostnames.js'
import type { HostCopy } from './takeover-mounts.js'

/** Compares the writable sources with their volumes, and looks for containers of `compose up` to take over. */
export async function planData(
  deploy: DeployContext,
  declared: Project,
  sources: readonly DataSource[],
): Promise<PlannedStep> {
  const replaced = (deploy.flags.replace ?? []).map((path) => findSource(declared, sources, path))
  const takeover = await planTakeover(deploy, declared, sources)
  const plans = await Promise.all(
    sources.map((source) => {
      const from = takeover.copies.find(({ volumeKey }) => volumeKey === source.volumeKey)
      return planSource(deploy, declared, { source, replaces: replaced.includes(source), from })
    }),
  )
  await checkOtherData(deploy, declared, plans)
  checkLocalWriters(declared, plans)
  for (const { source, decision } of plans)
    if (decision.action === 'keep' && decision.conflict) deploy.progress.warn(keptWarning(source, decision.conflict))
  const project = plans.reduce(withVersion, withTakeoverHostnames(declared, takeover.host))
  const volumeCopies = takeover.copies.filter(({ volume }) => !plans.some((plan) => plan.volume === volume))
  return {
    project,
    lines: [
      ...takeover.lines,
      ...plans.map(planLine),
      ...volumeCopies.map(({ volume, description }) => `Data ${volume}: copy ${description}`),
    ],
    async apply() {
      await fillVolumes(deploy, project, { plans, takeover, volumeCopies })
      return project
    },
    async finish() {
      if (deploy.flags.detach) return
      await takeover.finish()
      for (const plan of plans) await reportOutcome(deploy, plan)
    },
    ...(takeover.host && { undo: takeover.undo }),
  }
}

/** Finds the source that --replace names, relative to the working directory or to the project. */
function findSource(project: Project, sources: readonly DataSource[], given: string): DataSource {
  const found =
    sources.find(({ path }) => path === resolve(workingDirectory(), given) || path === resolve(given)) ??
    sources.find(({ path, displayPath }) => path === resolve(project.directory, given) || displayPath === given)
  if (found) return found
  const choices = sources.map(({ displayPath }) => displayPath).join(', ')
  throw new Exit(
    1,
    `--replace ${given}: not a writable path of the project: ${choices ? `name one of ${choices}` : 'it has none'}`,
  )
}

const keptWarning = ({ displayPath }: DataSource, cause: string): string =>
  `${displayPath} ${cause}, so the cluster keeps its own. To send the local one: shoal deploy --replace ${displayPath}`

/** Adds a source's version to its volume's labels, and has the mounts fit the file or directory that it will have. */
function withVersion(project: Project, { source, version, fileName }: SourcePlan): Project {
  const key = source.volumeKey
  const volume = { ...project.volumes[key], labels: { ...project.volumes[key]!.labels, [SOURCE_LABEL]: version } }
  const labelled = { ...project, volumes: { ...project.volumes, [key]: volume } }
  if (fileName === source.fileName) return labelled
  const services = Object.entries(project.services).map(([name, service]) => {
    const volumes = service.volumes?.map((mount) =>
      mount.source === key && (mount.volume?.subpath ?? '') === (source.fileName ?? '')
        ? { ...mount, volume: { ...mount.volume, subpath: fileName ?? undefined } }
        : mount,
    )
    return [name, { ...service, volumes }]
  })
  return { ...labelled, services: Object.fromEntries(services) }
}

interface DataPlan {
  readonly plans: readonly SourcePlan[]
  readonly takeover: Takeover
  /** What a takeover copies into volumes that have no source. */
  readonly volumeCopies: readonly HostCopy[]
}

/** The containers of a takeover stop only after everything else has succeeded. */
async function fillVolumes(deploy: DeployContext, project: Project, data: DataPlan): Promise<void> {
  const { plans, takeover, volumeCopies } = data
  const uploads = plans.filter(({ decision }) => decision.action !== 'keep' && decision.action !== 'takeOver')
  await confirmCopies(deploy, plans)
  if (uploads.length > 0 || takeover.host) await createVolumes(deploy, project, takeover.host?.NodeID ?? '')
  for (const { volume } of takeover.copies) {
    const { Hostname } = await waitForVolume(deploy, volume)
    const host = takeover.host!.Hostname
    if (Hostname !== host)
      throw new Exit(
        1,
        `the containers are on ${host}, but volume ${volume} of an earlier stack is on ${Hostname}: run "shoal volume move ${volume} ${host}" first`,
      )
  }
  for (const plan of uploads) await uploadSource(deploy, plan)
  await takeover.stop()
  for (const { decision, source, version } of plans)
    if (decision.action === 'takeOver')
      await importFromHost(deploy, decision.from, { version, info: await takeoverInfo(deploy, project, source) })
  for (const copy of volumeCopies) await importFromHost(deploy, copy, { version: newVersionId(), info: {} })
}

/** Describes the local path after the containers have stopped. The host's files follow it only if they are the same. */
async function takeoverInfo(
  deploy: DeployContext,
  project: Project,
  source: DataSource,
): Promise<Partial<VersionInfo>> {
  try {
    const local = await scanLocal(deploy, project, source)
    return { ...localInfo(local), Digest: local.sizeBytes > SMALL_SOURCE_BYTES ? '' : await local.digest() }
  } catch {
    // Without a digest, the copy is data.
    return {}
  }
}

/** Says where replaced data is, and warns if the node has found a write that the plan could not know of. */
async function reportOutcome(
  deploy: DeployContext,
  { source, volume, version, decision, status }: SourcePlan,
): Promise<void> {
  if (decision.action === 'keep' || decision.action === 'takeOver') return
  // The deploy has succeeded, whatever has happened to the home since.
  const contents = (await sourceStatus(deploy, volume).catch(() => null))?.Contents
  const isInstalled = contents?.Version?.ID === version
  if (decision.action !== 'replace') {
    if (contents?.State === 'data' && !isInstalled)
      deploy.progress.warn(keptWarning(source, 'was changed by a container during the deploy'))
  } else if (isInstalled && (status.Contents?.State ?? 'empty') !== 'empty') {
    deploy.progress.close()
    deploy.context.cli.out(
      `The former ${source.displayPath} is kept on ${status.Hostname}: shoal volume cp --retired ${volume}:/ DIRECTORY\n`,
    )
  }
}
