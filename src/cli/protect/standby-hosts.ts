// Reads what decides whether the swarm has the hosts for a standby and for an automatic failover.

import type { NodeJson } from '../../common/api/node.js'
import { type StandbyShortage, standbyShortage } from '../../common/rules/standby-hosts.js'
import { standbyIntervalMs } from '../../common/rules/volume-standby.js'
import type { Project } from '../../compose/index.js'
import { addManagerCommand } from '../add-manager-command.js'
import type { Api } from '../api.js'
import { dataGroupName, isProjectData } from '../deploy/data-group.js'
import { fetchClusterVolumes } from './project-volumes.js'

/** Returns which of the labels for a project's data cannot work yet, or null if all can. */
export async function fetchStandbyShortage(
  api: Api,
  project: Project,
  wanted: Readonly<Record<string, string>>,
): Promise<StandbyShortage | null> {
  if (!standbyIntervalMs(wanted)) return null
  const [nodes, volumes] = await Promise.all([api.get<NodeJson[]>('/nodes'), fetchClusterVolumes(api)])
  const member = volumes.find(({ Group }) => Group === dataGroupName(project))
  const workerIds = nodes.filter(({ Spec }) => Spec.Role !== 'manager').map(({ ID }) => ID)
  const hosts = {
    managers: nodes.length - workerIds.length,
    workerIds,
    labels: member?.Labels ?? {},
    homeId: member?.Home?.NodeID,
    standbyId: member?.Standby?.NodeID,
    runsOnlyOnWorkers: workerIds.length >= 2 && (await runsOnlyOnWorkers(api, project)),
  }
  return standbyShortage(hosts, wanted, addManagerCommand(api.host))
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
