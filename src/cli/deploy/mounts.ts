// Describes a project's mounts for the leader's plan, and applies that plan to them (docs/reference/projects.md, "Mounts").

import { statSync } from 'node:fs'
import { homedir } from 'node:os'
import type { CheckoutJson, PlanJson } from '../../common/api/project-plan.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import type { Project } from '../../compose/index.js'
import type { Api } from '../api.js'
import type { ImageResolver } from '../stack/images.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'
import { type Classification, classifyMounts } from './classify-mounts.js'
import type { DataSource, DeployContext } from './contract.js'
import { fetchCopiedStack } from './copy.js'
import { pathPlanOf, withVersion } from './data.js'
import { describeSource, type ScannedSource } from './data-source.js'
import { type DeployedStack, fetchDeployedStack } from './deployed-stack.js'
import { withExternalVolumes } from './external-volumes.js'
import { colocatedPaths, pinnedNodes, withPinnedNodes } from './host-paths.js'
import { deployedAnonymousVolumes, fetchImageVolumes } from './image-volumes.js'
import { describeImports, withImportedFiles } from './imports.js'
import { withPathUsers } from './local-owners.js'
import type { PathFacts } from './local-paths.js'
import { realPath } from './local-source.js'
import { withOmittedFiles } from './omitted-files.js'
import { describeProjectFiles, type ScannedFiles, withFileVersions } from './project-files.js'
import { checkedProtectionLabels, withProtection } from './protection.js'
import { emptiedVolume, followedParts, keptParts, replacedPaths, withDeployedVersions } from './replaced-paths.js'
import { selected, selectedMounts } from './selection.js'
import { serviceUsers } from './service-users.js'
import type { SourcePart } from './source-parts.js'
import { withTakeoverHostnames } from './takeover-hostnames.js'

/** A project's mounts, with what the local paths contain. */
export interface ScannedMounts {
  readonly classified: Classification
  readonly deployed: DeployedStack
  readonly files: readonly ScannedFiles[]
  readonly sources: readonly ScannedSource[]
}

/**
 * Classifies the mounts, and scans the local paths. `images` must have resolved and built the services' images. `isSkipped` gets
 * the name of a path's volume or repository.
 */
export async function scanMounts(
  deploy: DeployContext,
  declared: Project,
  images: ImageResolver,
  isSkipped: (source: string) => boolean = () => false,
): Promise<ScannedMounts> {
  const { copyOf, services = [] } = deploy.flags
  const deployed = await (copyOf
    ? fetchCopiedStack(deploy.api, { source: copyOf, stack: declared.name })
    : fetchDeployedStack(deploy.api, declared.name))
  const own = selected(declared, services)
  const imageVolumes = await fetchImageVolumes(deploy, own, { images, deployed })
  const volumes = await withExternalVolumes(deploy.api, own, deployed)
  const facts = { ...localFileSystem(), volumes, imageVolumes }
  const all = withPathUsers(
    withOmittedFiles(classifyMounts(declared, facts), { context: deploy.context, declared, realPath: facts.realPath }),
    serviceUsers(deploy, declared, images),
  )
  const classified = selectedMounts(all, services)
  const mounted = deployed.services.flatMap(({ Spec }) => mountsOfSpec(Spec, 'volume')).map(({ Source }) => Source)
  const { project } = classified
  const replaced = replacedPaths(deploy, classified, deployed)
  const followed = followedParts(all, deploy.context.warn)
  const namesIn = (source: DataSource, parts: readonly SourcePart[]): string[] =>
    parts.flatMap((part) => (part.source === source ? part.name : []))
  const files = await describeProjectFiles(deploy, {
    ...classified,
    files: classified.files.filter(({ repository }) => !isSkipped(repository)),
  })
  const scanned = classified.sources.filter(({ volumeKey }) => !isSkipped(project.volumes[volumeKey]!.name!))
  const sources = await Promise.all(
    [...scanned, ...replaced.volumes.map((key) => emptiedVolume(project, key))].map((source) =>
      describeSource(deploy, project, {
        source,
        replaces: source.path === '' || namesIn(source, replaced.parts).includes(''),
        replaced: namesIn(source, replaced.parts).filter(Boolean),
        followed: namesIn(source, followed),
        kept: namesIn(source, keptParts(all)),
        isMounted: mounted.includes(project.volumes[source.volumeKey]!.name),
      }),
    ),
  )
  return { classified, deployed, files, sources }
}

/** What the plan needs to know about the mounts. `nameOf` gives a service's key in the Compose file. */
export function describeMounts(
  { classified, files, sources }: ScannedMounts,
  nameOf: (service: string) => string,
): Pick<CheckoutJson, 'VolumeLabels' | 'Services' | 'Volumes' | 'Sources' | 'Files' | 'HostPaths' | 'Imports'> {
  const { project } = classified
  return {
    VolumeLabels: checkedProtectionLabels(project),
    Services: Object.entries(project.services).map(([key, { deploy, volumes = [] }]) => ({
      Name: nameOf(key),
      Constraints: deploy?.placement?.constraints ?? [],
      Mounts: volumes.map(({ type, source = '', target = '', volume }) => ({
        Source: (type === 'volume' && project.volumes[source]?.name) || source,
        Target: target,
        Subpath: volume?.subpath ?? '',
      })),
    })),
    Volumes: Object.values(project.volumes).map(({ name = '', labels = {} }) => ({
      Name: name,
      Group: labelledGroup(labels, project.name) ?? '',
    })),
    Sources: sources.map(({ json }) => json),
    Files: files.map(({ json }) => json),
    HostPaths: colocatedPaths(classified, nameOf),
    Imports: describeImports(classified),
  }
}

/** The project with the nodes, labels and versions of a plan. */
export function withPlan({ classified, deployed, files, sources }: ScannedMounts, plan: PlanJson): Project {
  const pinned = withPinnedNodes(
    withDeployedVersions(withImportedFiles(classified.project, plan.Imports), deployed),
    pinnedNodes(classified, plan.HostPaths),
  )
  const labelled = sources.reduce(
    (project, { source, json }) => withVersion(project, source, pathPlanOf(plan, json.Volume)),
    withProtection(pinned, plan.PendingLabels),
  )
  return withFileVersions(withTakeoverHostnames(labelled, plan.Takeover), files, plan)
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
