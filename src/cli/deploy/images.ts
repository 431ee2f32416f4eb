// Builds and resolves the images of a project, by its `build` sections and `pull_policy`.
import type { ProjectImageJson, ProjectRecordJson } from '../../common/api/project.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import { findImage } from '../../compose/executor/engine.js'
import { imageOf, type Project } from '../../compose/index.js'
import type { Existing, Service } from '../../compose/stack/index.js'
import { swarmServiceName } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { inBuildOrder } from '../compose/images.js'
import { fetchExisting, type StackDeploy } from '../stack/deploy.js'
import { isDeployedWith } from '../stack/images.js'
import { projectUpdates } from './image-updates.js'
import { ProjectBuilds } from './project-builds.js'

/**
 * Builds the project's own images, and looks up the others. A dry run builds none. Returns the lines for the plan, and the
 * images for the project's record. `record` is the present one.
 */
export async function prepareImages(
  run: StackDeploy,
  p: Project,
  existing: Existing,
  record: ProjectRecordJson | null,
): Promise<{ readonly lines: string[]; readonly builtImages: ProjectImageJson[] }> {
  const { images, flags } = run
  const recorded = record?.Manifest.Images ?? []
  const named = Object.entries(p.services).filter(([, s]) => s.image)
  await images.resolveAll({ ...p, services: Object.fromEntries(named) }, existing.services)
  const buildable = Object.keys(p.services).filter((name) => p.services[name]!.build && flags.build !== false)
  const builds = new ProjectBuilds(run, p, { images: recorded, services: existing.services })
  const lines: string[] = []
  for (const name of inBuildOrder(p, buildable)) {
    const line = (await needsBuild(run, p, name))
      ? await builds.ensure(name)
      : `Image ${imageOf(p, name)}: exists, and is built only with --build`
    if (line) lines.push(line)
  }
  // A copy with the source's data gets the source's images too.
  const stack = flags.copyOf ?? ((existing.services.length === 0 && record?.Copy?.Source) || p.name)
  const deployed = stack === p.name ? existing.services : (await fetchExisting(run.api, stack)).services
  for (const [name] of named) {
    const serviceName = swarmServiceName({ ...p, name: stack }, name)
    await applyPullPolicy(
      run,
      p,
      name,
      deployed.find(({ Spec }) => Spec.Name === serviceName),
    )
  }
  // An earlier build stays valid for its inputs, also after --no-build or without the service's profile.
  const skipped = recorded.filter(
    ({ Service }) =>
      (p.services[Service] ?? p.disabled[Service])?.build && !builds.images.some((image) => image.Service === Service),
  )
  return { lines, builtImages: [...builds.images, ...skipped] }
}

/** As in Compose, a published image is not built from a checkout that may have another version. */
async function needsBuild({ images, flags }: StackDeploy, p: Project, name: string): Promise<boolean> {
  const { image, pull_policy: policy } = p.services[name]!
  if (!image || flags.build || policy === 'build' || policy === 'never') return true
  if (images.lookupOf(image) === undefined) await images.resolveDigest(image)
  const found = images.lookupOf(image)
  // A deployer loads the images of its stack, since it may not build.
  return found ? Boolean(found.isBuilt) && stackOfImage(image) === null : !image.includes('@')
}

/** With `missing`, `never` or the setting `updates`, a deployed service does not follow its tag in the registry. */
async function applyPullPolicy(
  run: StackDeploy,
  p: Project,
  name: string,
  deployed: Service | undefined,
): Promise<void> {
  const { api, images, flags } = run
  const { image = '', pull_policy: policy } = p.services[name]!
  if ((policy !== 'missing' && policy !== 'never' && !projectUpdates(p)) || images.lookupOf(image)?.isBuilt) return
  if (Object.values(p.services).some((s) => s.build && s.image === image)) return
  if (deployed && isDeployedWith(deployed.Spec, image)) {
    if (!flags.requiresDigests || (flags.pull && policy === 'never'))
      images.keepsImage.set(swarmServiceName(p, name), deployed)
  } else if (policy === 'never' && !images.lookupOf(image)?.isCached && !(await findImage(api, image))) {
    const why = `the manager does not have ${image}: build, load or pull it there first`
    throw new Exit(1, p.withLocation(['services', name, 'pull_policy'], why))
  }
}
