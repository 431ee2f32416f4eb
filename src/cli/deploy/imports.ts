// Describes the imported absolute paths for the leader's plan, and applies that plan to their mounts. Pure.
import type { CheckoutImport, ImportPlan } from '../../common/api/project-plan.js'
import { HOST_PATH_LABEL } from '../../common/rules/project-labels.js'
import type { Project } from '../../compose/index.js'
import { mapServices } from '../../compose/translate/index.js'
import { stableName } from '../compose/stable-name.js'
import type { Classification } from './classify-mounts.js'
import { withPinnedNodes } from './host-paths.js'

export const describeImports = ({ project, imports }: Classification): CheckoutImport[] =>
  imports.map((Path) => ({ Path, Volume: project.volumes[stableName(Path)]!.name! }))

/** Mounts the file in its volume, for each imported path that is a single file. Only its node knows that. */
export function withImportedFiles(project: Project, imports: readonly ImportPlan[]): Project {
  const files = new Map(imports.filter(({ FileName }) => FileName).map((plan) => [stableName(plan.Path), plan]))
  const volumes = [...files].map(([key, { Path }]) => {
    const volume = project.volumes[key]!
    return [key, { ...volume, labels: { ...volume.labels, [HOST_PATH_LABEL]: Path } }]
  })
  return mapServices({ ...project, volumes: { ...project.volumes, ...Object.fromEntries(volumes) } }, (service) => {
    const mounts = service.volumes?.map((mount) => {
      const subpath = files.get(mount.source ?? '')?.FileName
      return subpath ? { ...mount, volume: { ...mount.volume, subpath } } : mount
    })
    return mounts ? { ...service, volumes: mounts } : service
  })
}

/** The project with the users of an imported path on its node, so that a new group gets its home there. */
export function onImportNode(project: Project, { Path, NodeID }: ImportPlan): Project {
  const users = Object.entries(project.services).filter(([, { volumes }]) =>
    volumes?.some(({ source }) => source === stableName(Path)),
  )
  return withPinnedNodes(
    project,
    new Map(users.map(([name]) => [name, { hostname: '', constraint: `node.id==${NodeID}` }])),
  )
}
