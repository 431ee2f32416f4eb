// The step of `shoal deploy` that translates mounts (docs/reference/project-mounts.md).

import { statSync } from 'node:fs'
import { homedir } from 'node:os'
import type { Project } from '../../compose/index.js'
import type { Api } from '../api.js'
import type { ImageResolver } from '../stack/images.js'
import { type Classification, classifyMounts } from './classify-mounts.js'
import { findComposeHost } from './compose-host.js'
import type { DeployContext, PlannedStep } from './contract.js'
import { planData } from './data.js'
import { fetchDeployedStack } from './deployed-stack.js'
import { withExternalVolumes } from './external-volumes.js'
import { chooseNodes, withPinnedNodes } from './host-paths.js'
import { deployedAnonymousVolumes, fetchImageVolumes } from './image-volumes.js'
import { withPathUsers } from './local-owners.js'
import type { PathFacts } from './local-paths.js'
import { realPath } from './local-source.js'
import { mountLine } from './mount-lines.js'
import { planProjectFiles, sendProjectFiles, withFileVersions } from './project-files.js'
import { withProtection } from './protection.js'
import { serviceUsers } from './service-users.js'
import { unmountedDataWarnings } from './unmounted-data.js'

/** Plans what each mount becomes. `images` must have resolved and built the services' images. */
export async function planMounts(
  deploy: DeployContext,
  declared: Project,
  images: ImageResolver,
): Promise<PlannedStep> {
  const deployed = await fetchDeployedStack(deploy.api, declared.name)
  const imageVolumes = await fetchImageVolumes(deploy, declared, { images, deployed })
  const volumes = await withExternalVolumes(deploy.api, declared, deployed)
  const classified = withPathUsers(
    classifyMounts(declared, { ...localFileSystem(), volumes, imageVolumes }),
    serviceUsers(deploy, declared, images),
  )
  for (const warning of unmountedDataWarnings(classified, deployed)) deploy.context.warn(warning)
  const pinned = await chooseNodes(deploy, classified, deployed, await findComposeHost(deploy, declared.name))
  let versions = await planProjectFiles(deploy, classified, deployed)
  const project = await withProtection(deploy, withPinnedNodes(classified.project, pinned))
  const data = await planData(deploy, project, classified.sources)
  const lines = classified.mounts.map((mount) =>
    mountLine(mount, { project: data.project, deployed, versions, pinned }),
  )
  return {
    ...data,
    project: withFileVersions(data.project, versions),
    lines: [...lines, ...data.lines],
    async apply() {
      // The files go first, since copying the data may stop containers.
      versions = await sendProjectFiles(deploy, project.name, versions)
      return withFileVersions(await data.apply(), versions)
    },
  }
}

/** Classifies a project's mounts without asking registries. Of the images' volumes, it knows those that are deployed. */
export async function classifyProject(api: Api, project: Project): Promise<Classification> {
  const deployed = await fetchDeployedStack(api, project.name)
  const imageVolumes = deployedAnonymousVolumes(project, deployed)
  return classifyMounts(project, { ...localFileSystem(), volumes: deployed.volumes, imageVolumes })
}

/** Answers from this machine's files. A path that cannot be examined is reported later, if it has to be read. */
const localFileSystem = (): Omit<PathFacts, 'volumes'> => ({
  home: homedir(),
  typeOf(path) {
    try {
      const stats = statSync(path)
      return stats.isDirectory() ? 'directory' : stats.isFile() ? 'file' : 'special'
    } catch {
      return 'missing'
    }
  },
  realPath(path) {
    try {
      return realPath(path)
    } catch {
      return path
    }
  },
})
