// Names the images that a deployer builds `stack.shoal/STACK/NAME:TAG` (docs/reference/deployers.md, "Builds").
import { resolve } from 'node:path'
import { readFileText } from '../../common/file-text.js'
import { splitDomain, splitTag } from '../../common/image-reference.js'
import { serviceImageName } from '../../common/rules/spec-normal-form.js'
import { stackImagePrefix, stackOfImage } from '../../common/rules/stack-image.js'
import { imageOf, type Project, type Service } from '../../compose/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { scanDockerfile } from '../compose/dockerfile-images.js'
import type { StackDeploy } from './deploy.js'

type Build = NonNullable<Service['build']>

/** How a deploy decides which images get a name of the stack. */
export interface Naming {
  /** The names that the stack has built. They stay for admins too, so that taking turns restarts nothing. */
  readonly builtNames: () => Promise<readonly string[]>
  /** Whether a deployer has to build the image of a service, and cannot use the one in its `image`. */
  readonly needsBuild: (all: Project, service: string) => Promise<boolean>
}

/** Returns the project with these names, in all services and builds that use the images. It sets `images.isDeployer`. */
export async function withStackImageNames(run: StackDeploy, p: Project, naming: Naming): Promise<Project> {
  const all = { ...p, services: { ...p.disabled, ...p.services } }
  const buildable = Object.keys(all.services).filter((key) => all.services[key]!.build)
  if (buildable.length === 0) return p
  const [isDeployer, builtNames] = await Promise.all([hasDeployerRole(run.api), naming.builtNames()])
  run.images.isDeployer = isDeployer
  /** The new name and the service that builds it, by the declared name in its normal form. */
  const renamed = new Map<string, { readonly name: string; readonly key: string }>()
  for (const key of buildable) {
    const [declared, name] = [serviceImageName(imageOf(all, key)), stackImageName(all, key)]
    if (!builtNames.includes(name) && !(isDeployer && (await naming.needsBuild(all, key)))) continue
    const [other] = [...renamed].find(([known, to]) => known !== declared && to.name === name) ?? []
    if (other !== undefined)
      throw new Exit(
        1,
        p.withLocation(['services', key], `${other} and ${declared} would both be built as ${name}: rename one`),
      )
    renamed.getOrInsert(declared, { name, key })
  }
  const rename = ([key, service]: [string, Service]): [string, Service] => {
    const image = (service.image || service.build) && renamed.get(serviceImageName(imageOf(all, key)))?.name
    if (!service.build) return [key, image ? { ...service, image } : service]
    const { tags = [], ...build } = withBaseContexts(service.build, key, renamed)
    if (!image) return [key, { ...service, build: { ...service.build, ...build } }]
    if (tags.length > 0 && key in p.services)
      run.warn(`${key} is built as ${image}, and does not get the names in build.tags`)
    return [key, { ...service, image, build, pull_policy: 'build' }]
  }
  const renameAll = (services: Project['services']): Project['services'] =>
    Object.fromEntries(Object.entries(services).map(rename))
  return renamed.size === 0 ? p : { ...p, services: renameAll(p.services), disabled: renameAll(p.disabled) }
}

/** Returns the name in the stack for a service's image: with the path and tag of its `image`, or else with its own name. */
export function stackImageName(p: Project, key: string): string {
  const prefix = stackImagePrefix(p.name)
  const [declared = ''] = imageOf(p, key).split('@')
  if (stackOfImage(declared) === p.name) return declared
  if (declared === `${p.name}${p.separator}${key}`) return `${prefix}/${key.toLowerCase()}`
  const { repository, tag } = splitTag(declared)
  const path = splitDomain(repository).path.replace(stackOfImage(declared) === null ? /^library\// : /^[^/]+\//, '')
  return `${prefix}/${path}${tag && tag !== 'latest' ? `:${tag}` : ''}`
}

/** Whether the user is a deployer. dockerd has no roles. */
export async function hasDeployerRole(api: Api): Promise<boolean> {
  try {
    return (await api.get<{ Role: string }>('/shoal/whoami')).Role === 'deployer'
  } catch (error) {
    if (error instanceof ApiError && [403, 404].includes(error.status)) return false
    throw error
  }
}

/** Turns each name by which a build uses the renamed image of another service into the context `service:NAME`. */
function withBaseContexts(build: Build, key: string, renamed: ReadonlyMap<string, { readonly key: string }>): Build {
  const serviceOf = (image: string): string | undefined => {
    const base = renamed.get(serviceImageName(image))?.key
    return base === undefined || base === key ? undefined : `service:${base}`
  }
  const declared = Object.entries(build.additional_contexts ?? {}).map(([name, source]) => [
    name,
    (source.startsWith('docker-image://') && serviceOf(source.slice('docker-image://'.length))) || source,
  ])
  const args = Object.fromEntries(Object.entries(build.args ?? {}).map(([k, v]) => [k, v ?? process.env[k]]))
  const used = scanDockerfile(dockerfileOf(build), args).images.flatMap((image) => {
    const source = serviceOf(image)
    return source ? [[image, source]] : []
  })
  const contexts = [...used, ...declared]
  return contexts.length === 0 ? build : { ...build, additional_contexts: Object.fromEntries(contexts) }
}

/** Returns the text of a local Dockerfile, or "". */
function dockerfileOf({ context = '', dockerfile = 'Dockerfile', dockerfile_inline }: Build): string {
  try {
    return dockerfile_inline ?? readFileText(resolve(context, dockerfile))
  } catch {
    // The context is remote, or the build reports the error.
    return ''
  }
}
