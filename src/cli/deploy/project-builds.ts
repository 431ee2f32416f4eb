// Builds an image of a project, or takes that of the last deploy if the build's inputs are the same. Either way the
// services get the image by its ID: its name may stand for another one in the registry or on another node.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeJson } from '../../common/api/node.js'
import type { ProjectImageJson, ProjectRecordJson } from '../../common/api/project.js'
import { imageDigest } from '../../common/api/service-updates.js'
import { splitTag } from '../../common/image-reference.js'
import { serviceImageName } from '../../common/rules/spec-normal-form.js'
import { findImage, type Image } from '../../compose/executor/engine.js'
import { baseServices, imageOf, LABEL, type Project } from '../../compose/index.js'
import { type Service, STACK } from '../../compose/stack/index.js'
import { ApiError } from '../api.js'
import { reportBackupKeyFile } from '../backup-key-files.js'
import { Exit } from '../command.js'
import { buildService } from '../compose/build.js'
import { showProgress } from '../progress.js'
import { registryAuthHeader } from '../registry-auth.js'
import { checkBuild, findLocalImage } from '../stack/build.js'
import { reportBuiltPlatforms } from '../stack/built-platforms.js'
import { listDeployments } from '../stack/capabilities.js'
import type { StackDeploy } from '../stack/deploy.js'
import type { ImageResolver } from '../stack/images.js'
import { type BuildFiles, checkBuildFiles, inspectBuildFiles } from './build-files.js'
import { buildInputsDigest } from './build-inputs.js'
import { SHOAL_FILE_PATTERNS } from './load.js'

/** The builds of one deploy. */
export class ProjectBuilds {
  /** The images that this deploy has built or reused. */
  readonly images: ProjectImageJson[] = []
  /** What git says about the files of each of those builds, and of those that a dry run would make, by service. */
  readonly files = new Map<string, BuildFiles>()
  /** The digests of base images in the cluster or a registry, by name. */
  readonly #bases = new Map<string, Promise<string>>()

  constructor(
    private readonly run: StackDeploy,
    private readonly project: Project,
    private readonly last: {
      readonly images: readonly ProjectImageJson[]
      readonly services: readonly Service[]
      readonly record: ProjectRecordJson | null
    },
  ) {}

  /** Gives a service its image. A dry run builds none. Returns the line for the plan, if there is one. */
  async ensure(service: string): Promise<string | null> {
    const { api, context, images, flags } = this.run
    this.files.set(service, inspectBuildFiles(context, this.project.directory, this.project.services[service]!.build!))
    const name = imageOf(this.project, service)
    const recorded = this.last.images.find((image) => image.Service === service && image.Name === name)
    if (flags.dryRun && !recorded) return this.#planBuild(service)
    const local = flags.dryRun ? await findImage(api, name).catch(ifRefused(null)) : await findLocalImage(images, name)
    const inputs = await this.#inputsDigest(service)
    const isUnchanged = inputs !== '' && recorded?.InputsDigest === inputs && !this.#wasBuiltByHand(name, local)
    const builder = isUnchanged && flags.build ? await this.#otherBuilder(recorded, local) : ''
    if (isUnchanged && builder !== null && (await this.#reuse(recorded, local).catch(ifRefused(false))))
      return `Image ${name}: not built again, since its inputs have not changed${builder && `. For --build, deploy through ${builder}`}`
    if (flags.dryRun) {
      // The same inputs give the same image again, whatever else the manager has under its name.
      const isSame = inputs !== '' && recorded!.InputsDigest === inputs
      return this.#planBuild(service, isSame && (await this.#reuse(recorded!, local).catch(ifRefused(false))))
    }
    this.#checkFiles(service)
    const wasBuiltByHand = this.#wasBuiltByHand(name, local)
    await this.#build(service, local, inputs)
    if (wasBuiltByHand && images.built.get(name) !== local!.Id && !(await this.#wasDeployedSince(local!)))
      this.run.warn(
        `the deploy replaces the image ${name}, which was built before with other arguments or files: to deploy an image that you have built by hand, add --no-build`,
      )
    return null
  }

  #checkFiles(service: string): void {
    const { context, flags } = this.run
    const record = flags.copyOf || this.last.record?.Copy ? null : this.last.record
    checkBuildFiles(context, { service, files: this.files.get(service)!, record, allowMissing: flags.allowMissing })
  }

  /** Whether a deployment has begun since an image got its name. The image is then that of a deploy which has failed. */
  async #wasDeployedSince(image: Image): Promise<boolean> {
    const deployments = await listDeployments(this.run.api, this.project.name).catch(ifRefused(null))
    const taggedMs = Date.parse(image.Metadata?.LastTagTime ?? '')
    return Boolean(deployments?.some(({ CreatedAt = '' }) => Date.parse(CreatedAt) > taggedMs))
  }

  async #planBuild(service: string, isKnown = false): Promise<string> {
    const { context, images } = this.run
    const name = imageOf(this.project, service)
    if (!isKnown) this.#checkFiles(service)
    if (images.isDeployer) await checkBuild(context, this.project, service, images.unbuilt)
    if (!isKnown) images.unbuilt.add(name)
    return `Image ${name}: would be built`
  }

  /** Gives a recorded image its name back on the manager, if `isForeign` is true for the project whose build has taken it. */
  async restoreTag(image: ProjectImageJson, isForeign: (builtFor: string) => boolean): Promise<void> {
    const local = await findImage(this.run.api, image.Name).catch(ifRefused(null))
    const builtFor = local?.Config?.Labels?.[LABEL.project]
    if (!builtFor || !isForeign(builtFor) || (await this.#fetchAndTag(image).catch(ifRefused(false)))) return
    const cause = `${image.Name} is now a build of ${builtFor}, and no node has that of ${this.project.name}`
    throw new Exit(1, `${cause}: deploy ${image.Service} too`)
  }

  /**
   * Names the manager that has the build cache of a recorded image. Null if `--build` has to build here: this is that manager, or
   * the swarm no longer has it. Without a recorded manager, each that has the image counts as its builder.
   */
  async #otherBuilder({ NodeID, ID }: ProjectImageJson, local: Image | null): Promise<string | null> {
    if (!NodeID) return local?.Id === ID ? null : 'the manager that has built it'
    if (NodeID === (await this.#nodeId())) return null
    const node = await this.run.api.get<NodeJson>(`/nodes/${NodeID}`).catch(ifRefused(null))
    return node?.ManagerStatus && node.Status?.State !== 'down' ? (node.Description?.Hostname ?? NodeID) : null
  }

  async #nodeId(): Promise<string> {
    return (await this.run.api.get<{ Swarm: { NodeID: string } }>('/info')).Swarm.NodeID
  }

  #inputsDigest(service: string): Promise<string> {
    return buildInputsDigest(
      this.project,
      service,
      (name, pulls) => this.#resolveBase(name, pulls),
      (path) => reportBackupKeyFile(path, 'build', this.run.context.warn),
      this.files.get(service)!.omitted,
    )
  }

  /**
   * Returns the ID or digest of a build's base image. Like the builder, it prefers an image of this project, and then
   * one that the manager has.
   */
  async #resolveBase(given: string, pulls: boolean): Promise<string> {
    const { api, images } = this.run
    const name = serviceImageName(given)
    const own = this.images.findLast((image) => serviceImageName(image.Name) === name)
    if (own) return own.ID
    const local = pulls ? null : await findLocalImage(images, name)
    const pulled = local?.RepoDigests?.filter((reference) => reference.startsWith(`${splitTag(name).repository}@`))
    if (pulled?.length) return pulled.sort()[0]!.split('@')[1]!
    return this.#bases.getOrInsertComputed(name, () =>
      imageDigest(api, name, registryAuthHeader(name)).then((found) => found.digest),
    )
  }

  /** Whether the manager has another build of the name from after the last deploy, as by `compose build --no-cache`. */
  #wasBuiltByHand(name: string, local: Image | null): boolean {
    if (!local || [...this.last.images, ...this.images].some(({ ID }) => ID === local.Id)) return false
    const taggedMs = Date.parse(local.Metadata?.LastTagTime ?? '')
    return this.#deployed(name).every(({ UpdatedAt = '' }) => taggedMs > Date.parse(UpdatedAt))
  }

  /** Whether somebody has built or loaded an image of this name on the manager since the last deploy. */
  async hasLaterBuild(name: string): Promise<boolean> {
    return this.#wasBuiltByHand(name, await findImage(this.run.api, name).catch(ifRefused(null)))
  }

  #deployed(name: string): Service[] {
    return this.last.services.filter(({ Spec }) => Spec.Labels[STACK.image] === name)
  }

  /** Returns false if no node can send the image. The manager gets it with its name, since other builds may begin with it. */
  async #reuse(image: ProjectImageJson, local: Image | null): Promise<boolean> {
    const { api, images, flags } = this.run
    const name = serviceImageName(image.Name)
    const reference = `${name}@${image.Digest}`
    const { isDeployer } = images
    if (!flags.dryRun && !isDeployer && local?.Id !== image.ID && !(await this.#fetchAndTag(image))) return false
    // A deployer cannot tag the image. So the base of another build is reused only if this manager has it under its name.
    const isOnAnyNode = isDeployer ? !this.#isBase(image.Service) : flags.dryRun
    const found = isOnAnyNode
      ? await imageDigest(api, reference, {})
      : await imageDigest(api, name, {}, { id: image.ID })
    images.setBuilt(image.Name, image.ID, { ...found, digest: image.Digest })
    this.images.push(image)
    return true
  }

  #isBase(service: string): boolean {
    return Object.keys(this.project.services).some((other) => baseServices(this.project, other).includes(service))
  }

  /** Gives the manager a recorded image with its name. Returns false if no node can send it. */
  async #fetchAndTag({ Name, Digest: digest }: ProjectImageJson): Promise<boolean> {
    const { api, context } = this.run
    const name = serviceImageName(Name)
    const reference = `${name}@${digest}`
    const stream = await api.stream('POST', '/shoal/node/images', { query: { reference, digest } })
    const fetched = showProgress(context.cli, stream, { quiet: true })
    if (!(await fetched.then(() => true).catch(() => false))) return false
    const { repository: repo, tag } = splitTag(name)
    await api.post(`/images/${reference}/tag`, { query: { repo, tag } })
    return true
  }

  async #build(service: string, local: Image | null, inputs: string): Promise<void> {
    const { api, images, progress } = this.run
    const name = imageOf(this.project, service)
    const built = await this.#runBuild(service, local)
    const found = await imageDigest(api, serviceImageName(name), {}, { id: built })
    const id = found.id ?? built
    // An ID stands for one platform only.
    const digest =
      (found.platforms.length <= 1 && (await deployedDigest(images, this.#deployed(name), id))) || found.digest
    images.setBuilt(name, id, { ...found, digest })
    await reportBuiltPlatforms(images, this.project, service, progress)
    // A file that was saved during the build may be in the image or not.
    const InputsDigest = inputs !== '' && inputs === (await this.#inputsDigest(service)) ? inputs : ''
    this.images.push({
      Service: service,
      Name: name,
      ID: id,
      Digest: digest,
      InputsDigest,
      NodeID: await this.#nodeId(),
    })
  }

  /** Returns the image's ID, or for several platforms the digest of its index. */
  async #runBuild(service: string, local: Image | null): Promise<string> {
    const { context, progress } = this.run
    const directory = mkdtempSync(join(tmpdir(), 'shoal-deploy-'))
    try {
      const file = join(directory, 'id')
      const excluded = [...SHOAL_FILE_PATTERNS, ...this.files.get(service)!.omitted]
      const more = ['--iidfile', file, ...excluded.flatMap((pattern) => ['--exclude', pattern])]
      await buildService(context.cli, this.project, service, local, { more, progress })
      return readFileSync(file, 'utf8')
    } finally {
      rmSync(directory, { recursive: true, force: true })
    }
  }
}

/**
 * Returns the digest by which a service has this image already. A push gives an image a second one, which must restart
 * nothing.
 */
async function deployedDigest(
  images: ImageResolver,
  services: readonly Service[],
  id: string,
): Promise<string | undefined> {
  for (const reference of new Set(services.map(({ Spec }) => Spec.TaskTemplate.ContainerSpec.Image)))
    if (reference.includes('@') && (await findLocalImage(images, reference))?.Id === id) return reference.split('@')[1]
  return undefined
}

/** Turns the manager's refusal into a value. A lost connection stays an error. */
export const ifRefused =
  <T>(value: T) =>
  (error: unknown): T => {
    if (error instanceof ApiError && error.status !== 0) return value
    throw error
  }
