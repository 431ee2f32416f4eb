// Identifies the versions of a project's jobs, and reads whether they have completed. Pure.
import { hash } from 'node:crypto'
import type { CompletedJob, Service, ServiceSpec } from '#proto'
import { runAtOnce } from '../../common/index.js'
import { SOURCE_LABEL } from '../../common/rules/source-label.js'
import { serviceCondition } from '../derived-state/index.js'
import { hasFailedByItself, isOfEarlierRun, isRunning, isWanted, specName } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** Identifies a version of a job by what it runs, and on which files. Labels, resources and placement do not count. */
export function jobDigest(spec: ServiceSpec): string {
  const { image, command, args, env, user, mounts, secrets, configs } = spec.task!.container!
  const files = [
    mounts.map(({ source, target, volumeLabels }) => [source, target, volumeLabels[SOURCE_LABEL] ?? '']).sort(),
    secrets.map(({ secretId }) => secretId).sort(),
    configs.map(({ configId }) => configId).sort(),
  ]
  const text = JSON.stringify([image, command, args, env.toSorted(), user, files])
  return hash('sha256', text, 'base64url').slice(0, 27)
}

/** Returns the entry of this version of a job, if it has completed. */
export function findJob(jobs: readonly CompletedJob[], spec: ServiceSpec): CompletedJob | undefined {
  const digest = jobDigest(spec)
  return jobs.find((job) => job.service === specName(spec) && job.digest === digest)
}

/**
 * Returns the state of a job's latest run, also if the service was stopped since. A run that is being retried counts as
 * failed.
 */
export function jobState(view: ReadView, service: Service): 'pending' | 'running' | 'completed' | 'failed' {
  const { state, reason } = runAtOnce(serviceCondition(view, { ...service, halt: null }))
  if (reason === 'completed') return 'completed'
  const tasks = view.tasksOfService(service.id).filter((task) => !isOfEarlierRun(task, service))
  if (state === 'failed' || tasks.some(hasFailedByItself)) return 'failed'
  return tasks.some((task) => isWanted(task) && isRunning(task)) ? 'running' : 'pending'
}
