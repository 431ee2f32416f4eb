// The plan's line for each mount: what it becomes, where, and whether it is protected. Pure.

import { basename } from 'node:path'
import type { PlanJson } from '../../common/api/project-plan.js'
import { isSystemMount } from '../../common/rules/mount-paths.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import { standbyIntervalMs } from '../../common/rules/volume-standby.js'
import { shellWord } from '../../common/shell-word.js'
import type { Mount, Project } from '../../compose/index.js'
import { type ClassifiedMount, HOME_LABEL, isPlainVolume } from './classify-mounts.js'
import type { DeployedStack } from './deployed-stack.js'
import type { PinnedNode } from './host-paths.js'

export interface MountPlan {
  /** The project with the final labels of its volumes. */
  readonly project: Project
  readonly deployed: DeployedStack
  readonly plan: Pick<PlanJson, 'Paths'>
  readonly pinned: ReadonlyMap<string, PinnedNode>
}

export const mountLine = (classified: ClassifiedMount, plan: MountPlan): string =>
  `Mount ${classified.service} ${classified.shownSource}:${classified.mount.target}  ${describe(classified, plan)}`

function describe({ kind, service, shownSource, mount }: ClassifiedMount, plan: MountPlan): string {
  switch (kind) {
    case 'files':
      return `project files, ${plan.plan.Paths.find(({ Source }) => Source === mount.source)!.Message}`
    case 'volume':
      return describeVolume(mount, plan)
    case 'anonymous':
      return 'a new volume for each task, since the service has several'
    case 'host':
      return `path on ${plan.pinned.get(service)!.hostname}, where the service stays; nothing backs it up${mount.read_only ? '' : importRemedy(shownSource)}${mount.bind?.selinux ? '; with SELinux, label it yourself with chcon' : ''}`
    case 'system':
      return /^(docker|shoal)\.sock$/.test(basename(shownSource))
        ? "each node's own socket, which shows only that node's containers"
        : "each node's own path"
    case 'other':
      return `${mount.type}, on any node`
  }
}

/**
 * Returns the end of a message about a path of one host that a service writes to. A directory in /tmp has no data to
 * protect.
 */
export const importRemedy = (path: string): string =>
  isSystemMount(path) ? '' : `: to make it a volume, run "shoal protect --import ${shellWord(path)}"`

function describeVolume(mount: Mount, { project, deployed }: MountPlan): string {
  const volume = project.volumes[mount.source!] ?? {}
  const name = volume.name ?? mount.source!
  if (!isPlainVolume(volume)) return `volume ${name}, which its driver mounts on each node; not backed up`
  const labels = { ...(volume.external && deployed.volumes.get(name)), ...volume.labels, ...mount.volume?.labels }
  const home = deployed.homes.get(name)?.Hostname
  const group = labelledGroup(labels, project.name)
  const place = home
    ? `on ${home}`
    : group
      ? `in ${group}`
      : labels[HOME_LABEL] === 'one'
        ? 'on one node'
        : 'on each node'
  const backup = labels['shoal.backup'] ?? 'none'
  const protection = [backup !== 'none' && `backup ${backup}`, standbyIntervalMs(labels) > 0 && 'standby'].filter(
    Boolean,
  )
  return `${volume.external ? 'external ' : ''}volume ${name} ${place}, ${protection.join(' and ') || 'not protected'}`
}
