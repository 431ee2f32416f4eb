// Judges what a deployment has done with writable paths, by the reports of their homes (docs/internals/project-data.md). Pure.
import {
  CopyState,
  type Deployment,
  DeploymentPath,
  DeploymentState,
  PathResult,
  SourceState,
  type Volume,
} from '#proto'
import { printable } from '../../../common/printable.js'
import { PATH_LABEL } from '../../../common/rules/project-labels.js'
import { formerFilesName, NO_VERSION } from '../../../common/rules/source-label.js'
import { hasRollback, isLostNode } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { homedObject, sourceReport, volumeName, volumeObject } from '../../volume-model/index.js'
import { targetVersions } from './path-versions.js'

const { PATH_PENDING, PATH_INSTALLED, PATH_UNCHANGED, PATH_NOT_ROLLED_BACK, PATH_FAILED } = PathResult

/** How long a deployment whose services have converged waits for a home that is not installing a version, in ms. */
const REPORT_TIMEOUT_MS = 60_000
const ERROR_LENGTH_MAX = 300

/** Whether the deployment has to wait for a home. `waitedMs` is the time since its last step has ended. */
export function awaitsPaths(view: ReadView, deployment: Deployment, waitedMs: number): boolean {
  return judgePaths(view, deployment).some(({ volume: name, result }) => {
    if (result !== PATH_PENDING) return false
    const volume = volumeObject(view, name)!
    const isUp = !isLostNode(view.get('node', homedObject(view, volume)!.home))
    return waitedMs < REPORT_TIMEOUT_MS || (isUp && sourceReport(view, volume)?.state === SourceState.SOURCE_INSTALLING)
  })
}

/** Whether the result keeps a deployment from succeeding, or its rollback from being complete. */
export const isPathFailure = ({ result }: DeploymentPath): boolean =>
  result === PATH_PENDING || result === PATH_FAILED || result === PATH_NOT_ROLLED_BACK

/** Returns one line for each such path; "" if there is none. */
export const errorOfPaths = (view: ReadView, deployment: Deployment): string =>
  judgePaths(view, deployment)
    .filter(isPathFailure)
    .map(({ message }) => message)
    .join('\n')

/** Returns the results of the paths that the deployment changes, and of the others that have a message. */
export function judgePaths(view: ReadView, deployment: Deployment): DeploymentPath[] {
  const changed = new Map(deployment.paths.map((path) => [path.volume, path]))
  return Object.entries(targetVersions(view, deployment)).flatMap(([name, target]) => {
    const volume = volumeObject(view, name)
    const path = changed.get(name) ?? DeploymentPath.create({ volume: name, previousVersion: target, version: target })
    // A volume that no node has created yet has no files.
    if (!volume?.source || !homedObject(view, volume)?.home) return []
    const [result, text] = judge(view, deployment, { volume, path, target })
    const message = text && `${titleOf(view, name)} ${text}`
    return changed.has(name) || message ? { ...path, result, message } : []
  })
}

interface JudgedPath {
  readonly volume: Volume
  readonly path: DeploymentPath
  /** The version that the deployment or its rollback leads to. */
  readonly target: string
}

function judge(view: ReadView, deployment: Deployment, { volume, path, target }: JudgedPath): [PathResult, string] {
  const { home, homeHostname: host } = homedObject(view, volume)!
  const { version: wanted, isProvisional } = volume.source!
  const isUndoing = hasRollback(deployment)
  const isReturning = isUndoing || Boolean(deployment.options?.rollbackTo)
  const files = isReturning ? 'the earlier files' : 'the new files'
  const isChanged = path.version !== path.previousVersion
  const read = `shoal volume cp --retired ${volumeName(volume)}:/ DIRECTORY`
  if (wanted !== target) return isUndoing ? [PATH_NOT_ROLLED_BACK, `has not got ${files}`] : [PATH_UNCHANGED, '']
  if (target === NO_VERSION && !isReturning) return [PATH_UNCHANGED, '']

  const node = view.get('node', home)
  const report = sourceReport(view, volume)
  const cause = printable(report?.error ?? '', ERROR_LENGTH_MAX)
  if (!report || report.state === SourceState.SOURCE_PENDING || report.state === SourceState.SOURCE_INSTALLING) {
    if (!isChanged && !isProvisional) return [PATH_UNCHANGED, '']
    const isInUse = report?.state === SourceState.SOURCE_PENDING
    const why =
      cause || (isInUse ? `a container on ${host} still uses it` : `${host} has not reported the installation`)
    return [PATH_PENDING, `has not got ${files} yet: ${why}. Files that --replace replaces are kept there: ${read}`]
  }

  const { state, installedVersion, isData, hasFormerCopy } = report
  // The report follows the volume's record, which a restore can bring back after the copy is gone.
  const isKept = (name: string): boolean =>
    node?.description?.volumes.some((copy) => copy.name === name && copy.state === CopyState.COPY_RETIRED) ?? false
  const hasFormerFiles = report.hasFormerFiles && isKept(formerFilesName(volumeName(volume)))
  const readParts = `shoal volume cp --retired ${formerFilesName(volumeName(volume))}:/ DIRECTORY`
  const former = hasFormerFiles
    ? `. What a container had written to the replaced files is kept on ${host}: ${readParts}`
    : hasFormerCopy && isKept(volumeName(volume))
      ? `. The former files are kept on ${host}: ${read}`
      : ''
  if (isUndoing && isChanged && installedVersion === path.version && installedVersion !== target) {
    // A first copy has replaced nothing.
    if (target === NO_VERSION && !hasFormerCopy && state !== SourceState.SOURCE_KEPT)
      return [PATH_INSTALLED, path.previousVersion ? 'keeps the new files, since it had none before' : '']
    const why = isData ? 'a container has written to them' : `${host} no longer has the earlier ones`
    return [PATH_NOT_ROLLED_BACK, `keeps the files of the failed deploy, since ${why}${former}`]
  }
  if (state === SourceState.SOURCE_INSTALLED) {
    const { state: end } = deployment
    const hasSucceeded = end === DeploymentState.DEPLOYMENT_SUCCEEDED
    const isReported = isChanged && !isUndoing && (hasFormerCopy || (!hasSucceeded && path.previousVersion !== ''))
    return [PATH_INSTALLED, isReported || (isChanged && hasFormerFiles) ? `has ${files}${former}` : '']
  }
  if (state === SourceState.SOURCE_MISSING && !(isData && (isReturning || !isChanged))) {
    // A deployment fails only for a version that it has asked for. A scheduled update, for example, brings no files.
    if (!isChanged && !(isUndoing ? isProvisional : isReturning))
      return [PATH_UNCHANGED, "keeps other files than the revision's, as after a restore or a failover"]
    const why = cause || `${host} does not have that version, as after a restore or a failover`
    return [PATH_FAILED, `has not got ${files}, and keeps the present ones: ${why}${former}`]
  }
  if (isUndoing || !isChanged) return [PATH_UNCHANGED, '']
  if (isReturning) return [PATH_UNCHANGED, `keeps its data, since a container has written to it${former}`]
  const remedy = 'To see which files can be sent by themselves: shoal deploy --dry-run'
  // The services must not stay updated without their files. A volume that has had no version has no files to update.
  const result = path.previousVersion ? PATH_FAILED : PATH_UNCHANGED
  return [result, `was changed by a container during the deploy, so the cluster keeps its own. ${remedy}`]
}

/** Returns the path in the project, such as "./db". Without a service that mounts it, the volume. */
function titleOf(view: ReadView, name: string): string {
  const mounts = view.servicesUsingVolumes([name]).flatMap(({ spec }) => spec?.task?.container?.mounts ?? [])
  const path = mounts.find(({ source }) => source === name)?.volumeLabels[PATH_LABEL]?.replace(/(?<=.)\/$/, '')
  return path ? printable(path, ERROR_LENGTH_MAX) : `volume ${name}`
}
