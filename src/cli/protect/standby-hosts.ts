// Whether the swarm has the hosts for a standby and for an automatic failover.

import type { NodeJson } from '../../common/api/node.js'
import {
  FAILOVER_AFTER_LABEL,
  failoverMaxLossMs,
  MAX_INTERVAL_LABEL,
  MAX_LOSS_LABEL,
  STANDBY_LABEL,
  standbyIntervalMs,
} from '../../common/rules/volume-standby.js'
import type { Project } from '../../compose/index.js'
import { addManagerCommand } from '../add-manager-command.js'
import type { Api } from '../api.js'
import { dataGroupName, isProjectData } from './data-group.js'
import { fetchClusterVolumes } from './project-volumes.js'

/** The labels that have to wait for more hosts. */
export interface StandbyShortage {
  readonly labels: readonly string[]
  readonly message: string
}

/** The fewest managers that keep their quorum without one of them. */
const MANAGERS_MIN = 3
const FAILOVER_LABELS = [MAX_LOSS_LABEL, FAILOVER_AFTER_LABEL]

/**
 * Returns which of the labels for a project's data cannot work yet, or null if all can. A label that the group has already never
 * waits: the loss of a host must raise an alert, and not turn the protection off.
 */
export async function fetchStandbyShortage(
  api: Api,
  project: Project,
  wanted: Readonly<Record<string, string>>,
): Promise<StandbyShortage | null> {
  if (!standbyIntervalMs(wanted)) return null
  const [nodes, volumes] = await Promise.all([api.get<NodeJson[]>('/nodes'), fetchClusterVolumes(api)])
  const members = volumes.filter(({ Group }) => Group === dataGroupName(project))
  const howToAdd = `with \`${addManagerCommand(api.host)}\`, then run \`shoal deploy\` again`
  if (nodes.length < 2 && !members.some(({ Labels }) => standbyIntervalMs(Labels)))
    return {
      labels: [STANDBY_LABEL, MAX_INTERVAL_LABEL, ...FAILOVER_LABELS],
      message: `there is no standby yet, since the swarm has one host: add two more ${howToAdd}`,
    }
  if (!failoverMaxLossMs(wanted) || members.some(({ Labels }) => failoverMaxLossMs(Labels))) return null
  const workers = nodes.filter(({ Spec }) => Spec.Role !== 'manager').map(({ ID }) => ID)
  const managers = nodes.length - workers.length
  const copies = [members[0]?.Home, members[0]?.Standby]
  if (managers >= MANAGERS_MIN || copies.every((copy) => copy && workers.includes(copy.NodeID))) return null
  if (!members[0]?.Standby && workers.length >= 2 && (await runsOnlyOnWorkers(api, project))) return null
  const remedy =
    nodes.length >= MANAGERS_MIN
      ? 'run `shoal node promote NODE`, then `shoal deploy` again'
      : `add ${MANAGERS_MIN - managers} ${howToAdd}`
  return {
    labels: FAILOVER_LABELS,
    message: `the standby does not take over by itself yet, since that needs ${MANAGERS_MIN} managers and the swarm has ${managers}: ${remedy}`,
  }
}

/** Whether no manager meets the constraints of all services that mount the project's data. */
async function runsOnlyOnWorkers(api: Api, { name, services, volumes }: Project): Promise<boolean> {
  const constraints = Object.values(services)
    .filter((service) => service.volumes?.some(({ source = '' }) => isProjectData(volumes[source] ?? {})))
    .flatMap((service) => service.deploy?.placement?.constraints ?? [])
  if (constraints.length === 0) return false
  const constraint = [...new Set([...constraints, 'node.role==manager'])]
  // An older manager lacks this route, and the deploy reports an invalid constraint with its line.
  const managers = await api
    .get<{ NodeIDs: string[] }>(`/shoal/stacks/${encodeURIComponent(name)}/nodes`, { constraint })
    .catch(() => null)
  return managers?.NodeIDs.length === 0
}
