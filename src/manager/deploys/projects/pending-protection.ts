// The labels of a project's data that wait for more hosts (docs/reference/protect.md, "What the swarm needs"). Pure.
import { NodeRole, type ProjectManifest, type ServiceSpec } from '#proto'
import type { Labels } from '../../../common/rules/labels.js'
import { DATA_GROUP } from '../../../common/rules/project-labels.js'
import { remedy, step } from '../../../common/rules/remedy.js'
import { FAILOVER_LABELS, type StandbyShortage, standbyShortage } from '../../../common/rules/standby-hosts.js'
import { GROUP_LABEL, labelledGroup } from '../../../common/rules/volume-group.js'
import type { Problem, ProblemRule } from '../../problems/contract.js'
import type { ReadView } from '../../store/index.js'
import { volumeObject } from '../../volume-model/index.js'
import { runningDeployment, servicesOf } from '../stacks/steps.js'
import { eligibleNodes } from './host-paths.js'
import { isDataMount, mountsOf } from './record.js'

export const dataGroupName = (stack: string): string => labelledGroup({ [GROUP_LABEL]: DATA_GROUP }, stack)!

interface WantedProtection {
  readonly stack: string
  readonly labels: Labels
  /** Those of the services that mount the data. */
  readonly constraints: readonly string[]
  readonly addCommand?: string
}

/** Which of the wanted labels cannot work yet; null if all can. */
export function shortageOf(view: ReadView, wanted: WantedProtection): StandbyShortage | null {
  const { stack, labels, constraints, addCommand = '' } = wanted
  const workerIds = view.list('node').flatMap(({ id, spec }) => (spec?.desiredRole === NodeRole.MANAGER ? [] : id))
  const group = volumeObject(view, dataGroupName(stack))
  const hosts = {
    managers: view.list('node').length - workerIds.length,
    workerIds,
    labels: group?.spec?.annotations?.labels ?? {},
    homeId: group?.home,
    standbyId: group?.standby?.nodeId,
    runsOnlyOnWorkers:
      constraints.length > 0 && eligibleNodes(view, stack, constraints).every(({ id }) => workerIds.includes(id)),
  }
  return standbyShortage(hosts, labels, addCommand)
}

/** The labels of x-shoal.volume_labels. */
function wantedLabels({ settings }: ProjectManifest): Labels {
  const labels = (JSON.parse(settings || '{}') as { volume_labels?: object }).volume_labels ?? {}
  return Object.fromEntries(Object.entries(labels).map(([key, value]) => [key, String(value)]))
}

/** The pending labels of a deployed project for which the swarm has the hosts now. */
export function dueLabels(view: ReadView, stack: string, manifest: ProjectManifest | null): Labels {
  if (!manifest?.pendingLabels.length) return {}
  const users = servicesOf(view, stack).filter(({ spec }) => mountsOf(spec).some(isDataMount))
  if (users.length === 0) return {}
  const labels = wantedLabels(manifest)
  const constraints = users.flatMap(({ spec }) => spec?.task?.placement?.constraints ?? [])
  const waiting = shortageOf(view, { stack, labels, constraints })?.labels ?? []
  const present = mountsOf(users[0]!.spec).find(isDataMount)!.volumeLabels
  return Object.fromEntries(
    Object.entries(labels).filter(
      ([key]) => manifest.pendingLabels.includes(key) && !waiting.includes(key) && !(key in present),
    ),
  )
}

/** The labels that can be added without a restart. */
export const liveLabels = (labels: Labels): Labels =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => !FAILOVER_LABELS.includes(key)))

/** Adds labels to the mounts of the project's data. A specification without any is returned as it is. */
export function withDataLabels(spec: ServiceSpec, labels: Labels): ServiceSpec {
  if (!mountsOf(spec).some(isDataMount)) return spec
  const mounts = mountsOf(spec).map((mount) =>
    isDataMount(mount) ? { ...mount, volumeLabels: { ...mount.volumeLabels, ...labels } } : mount,
  )
  return { ...spec, task: { ...spec.task!, container: { ...spec.task!.container!, mounts } } }
}

/** Projects whose protection has its hosts now, and waits for a deploy. */
export const pendingProtectionProblems: ProblemRule = (view) =>
  view.list('projectRecord').flatMap(({ id: stack, manifest }): Problem[] => {
    const due = dueLabels(view, stack, manifest)
    if (Object.keys(due).length === 0 || runningDeployment(view, stack)) return []
    return [
      {
        kind: 'protection_pending',
        subject: { type: 'stack', name: stack },
        cause:
          Object.keys(liveLabels(due)).length > 0
            ? 'its standby has not begun, although the swarm has the hosts for it now'
            : 'its standby does not take over by itself yet: the swarm has the managers for that now, but it needs a restart of the services',
        ...remedy(step`in the project's directory, run \`shoal deploy\``),
      },
    ]
  })
