// What a deployer's build may ask for (docs/reference/deployers.md, "Builds"). Whatever is not listed is refused. Pure.
import type { CacheOption } from '#proto/buildkit'
import type { Plan, SourceError, Step } from '../../build/index.js'
import { forbidden, type ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { STACK_IMAGE_DOMAIN, stackImagePrefix, stackOfImage } from '../../common/rules/stack-image.js'
import { parseReference } from '../../runtime/index.js'
import type { BuildPolicy, ExporterRequest } from '../contract.js'
import { imageOptions } from './image-options.js'

const words = (text: string): string[] => text.split(/\s+/)

const FRONTEND_OPTIONS = words(`filename target platform multi-platform no-cache image-resolve-mode force-network-mode
  shm-size ulimit add-hosts hostname context contextkey contextsubdir dockerfilekey source cmdline requestid frontend.caps
  cache-from cache-imports`)
const FRONTEND_PREFIXES = words('build-arg: label: context: attest: vcs: input-metadata: sharedkey: local-sessionid:')
/** The value of a named context. An OCI layout would be loaded into the host's images. */
const NAMED_CONTEXT = /^(?:local:|input:|docker-image:|https?:\/\/)/
const IMAGE_OPTIONS = words(`name push unpack store compression compression-level force-compression oci-mediatypes
  source-date-epoch rewrite-timestamp attestation-inline`)
/** Those of tasks, except for `fsize`, which is a part of the disk limit. */
const ULIMITS = words('as core cpu data locks memlock msgqueue nofile nproc rss rttime sigpending stack')

const shown = (text: string): string => printable(text, 200)

/** Returns the error for something that only an admin's build may use. */
export const adminOnly = (what: string, remedy = 'remove it', fields = {}): ShoalError =>
  forbidden('deployerBuild', `a deployer's build may not use ${what}: ${remedy}`, fields)

/** The parts of a build's first request that say what it may do, and where its result goes. */
export interface RequestOptions {
  readonly exporters: readonly ExporterRequest[]
  readonly cacheExports: readonly CacheOption[]
  readonly entitlements: readonly string[]
}

/** The policy of a build without a stack, which `checkStack` keeps from planning. buildx opens one to ask for capabilities. */
export const NO_STACK: BuildPolicy = {
  stack: '',
  memoryBytes: 1,
  sharedMemoryBytes: 1,
  nanoCpus: 0,
  diskBytes: 0,
  resolveImage: async (reference) => Promise.reject(adminOnly(`the image ${shown(reference)}`, 'name its result')),
}

/** Checks that a build has a stack. @throws forbidden `deployerBuild` */
export function checkStack({ stack }: Pick<BuildPolicy, 'stack'>): void {
  if (stack === NO_STACK.stack)
    throw adminOnly('an image without a name', `name the image ${STACK_IMAGE_DOMAIN}/STACK/NAME`)
}

/** Checks a request, and returns the stack in the names of its image, or else the default. @throws forbidden `deployerBuild` */
export function checkRequest(request: RequestOptions, defaultStack: string | null): string | null {
  const prefix = defaultStack === null ? `${STACK_IMAGE_DOMAIN}/STACK` : stackImagePrefix(defaultStack)
  const rename = `name the image ${prefix}/NAME`
  const [entitlement] = request.entitlements
  if (entitlement === 'network.host')
    throw adminOnly("the host's network (the entitlement network.host)", 'remove the setting "network" of the build')
  if (entitlement !== undefined) throw adminOnly(`the entitlement ${shown(entitlement)}`)
  const cache = request.cacheExports.find(({ type }) => type !== 'inline')
  if (cache)
    throw adminOnly(`cache_to with type=${shown(cache.type)}`, "remove it, since the manager keeps the stack's cache")
  const stacks = new Set(
    request.exporters.flatMap((exporter) => {
      const names = checkExporter(exporter)
      if (names.length === 0) throw adminOnly('an image without a name', rename)
      return names.map((name) => {
        const { domain, path, digest } = parseReference(name)
        const stack = digest ? null : stackOfImage(`${domain}/${path}`)
        if (stack === null) throw adminOnly(`the name ${shown(name)}`, rename)
        return stack
      })
    }),
  )
  if (stacks.size > 1) throw adminOnly(`names of several stacks (${shown([...stacks].join(', '))})`, 'build for each')
  const [stack = defaultStack] = stacks
  return stack
}

/** Returns the names that an exporter gives the image. */
function checkExporter({ type, attributes }: ExporterRequest): readonly string[] {
  if (type !== 'moby' && type !== 'image') throw adminOnly(`the output type=${shown(type)}`)
  const other = Object.keys(attributes).find((key) => !IMAGE_OPTIONS.includes(key) && !/^annotation[-.[]/.test(key))
  if (other !== undefined) throw adminOnly(`the output option ${shown(other)}`)
  const { names, isPushed } = imageOptions(attributes)
  if (isPushed) throw adminOnly('push', 'remove it, since the nodes need no registry for this image')
  return names
}

/** Checks the options for the frontend, and the caches to import. @throws forbidden `deployerBuild` */
export function checkOptions(attributes: Readonly<Record<string, string>>, cacheImports: readonly CacheOption[]): void {
  for (const [key, value] of Object.entries(attributes)) {
    if (!FRONTEND_OPTIONS.includes(key) && !FRONTEND_PREFIXES.some((prefix) => key.startsWith(prefix)))
      throw adminOnly(`the option ${shown(key)}`)
    if (key === 'force-network-mode' && !['', 'default', 'sandbox', 'none'].includes(value))
      throw adminOnly(`the network ${shown(value)}`)
    if (key.startsWith('context:') && !NAMED_CONTEXT.test(value))
      throw adminOnly(`the context ${shown(value)}`, 'use a directory, an image or an HTTP(S) URL')
  }
  const cache = cacheImports.find(({ type }) => type !== 'registry')
  if (cache) throw adminOnly(`cache_from with type=${shown(cache.type)}`)
}

/** Checks the steps of a plan, whichever option, instruction or graph they come from. @throws forbidden `deployerBuild` */
export function checkPlan(plan: Plan): void {
  for (const step of plan.steps) {
    const [what, remedy] = forbiddenPart(step) ?? []
    if (what === undefined) continue
    const source: SourceError | null = step.range && { file: step.file ?? plan.file, ranges: [step.range] }
    throw adminOnly(what, remedy, source ? { source } : {})
  }
}

function forbiddenPart(step: Step): readonly [what: string, remedy?: string] | null {
  switch (step.kind) {
    case 'run': {
      if (step.network !== 'default' && step.network !== 'none') return [`the network ${step.network}`]
      if (step.cgroupParent !== '') return ['a cgroup parent']
      const limit = step.ulimits.find(({ name }) => !ULIMITS.includes(name))
      return limit ? [`the ulimit ${limit.name}`] : null
    }
    case 'git':
    case 'http':
      return /^https?:\/\//.test(step.url)
        ? null
        : [`the URL ${shown(step.url)}`, 'use HTTPS with the secret GIT_AUTH_TOKEN, or clone in RUN --mount=type=ssh']
    case 'image':
    case 'local':
    case 'copy':
    case 'workdir':
      return null
  }
}
