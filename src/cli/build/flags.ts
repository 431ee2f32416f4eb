import { Option } from 'commander'
import type { Int64 } from '../../common/int64.js'
import { type Command, collect } from '../command.js'
import { int64, size64, size64OrUnlimited } from '../int64-flags.js'

const joined = (v: string, before?: string): string => (before ? `${before},${v}` : v)

/** All flags of `build`. */
export interface BuildFlags {
  readonly addHost?: string[]
  readonly allow?: string[]
  readonly annotation?: string[]
  readonly attest?: string[]
  readonly buildArg?: string[]
  readonly buildContext?: string[]
  readonly cache: boolean
  readonly cacheFrom?: string[]
  readonly cacheTo?: string[]
  readonly call?: string
  readonly cgroupParent?: string
  readonly check?: boolean
  readonly compress?: boolean
  /** Patterns that count after those of .dockerignore. The flag is hidden: `shoal deploy` gives it. */
  readonly exclude?: string[]
  readonly cpuPeriod?: Int64
  readonly cpuQuota?: Int64
  readonly cpuShares?: Int64
  readonly cpusetCpus?: string
  readonly cpusetMems?: string
  /** Whether the daemon only checks and plans the build. The flag is hidden: `shoal deploy --dry-run` gives it. */
  readonly dryRun?: boolean
  readonly file?: string
  readonly forceRm?: boolean
  readonly iidfile?: string
  readonly isolation?: string
  readonly label?: string[]
  readonly load?: boolean
  readonly memory?: Int64
  readonly memorySwap?: Int64
  readonly metadataFile?: string
  readonly network: string
  readonly noCacheFilter?: string[]
  readonly output?: string[]
  readonly platform?: string
  readonly progress?: string
  readonly provenance?: string
  readonly pull?: boolean
  readonly push?: boolean
  readonly quiet?: boolean
  readonly rm: boolean
  readonly sbom?: string
  readonly secret?: string[]
  readonly securityOpt?: string[]
  readonly shmSize?: Int64
  readonly squash?: boolean
  readonly ssh?: string[]
  readonly tag?: string[]
  readonly target?: string
  readonly ulimit?: string[]
}

/** Adds the flags that all commands for builds have. */
export const buildFlags = (c: Command): Command =>
  c
    .option('--add-host <host>', 'add a custom host-to-IP mapping (host:ip)', collect)
    .option('--allow <entitlement>', 'allow extra privileged entitlement (network.host)', collect)
    .option('--annotation <name=value>', 'add annotation to the image (index,manifest:NAME=VALUE)', collect)
    .option('--attest <attestation>', 'attestation parameters (type=sbom,generator=image)', collect)
    .option('--build-arg <name=value>', 'set build-time variables', collect)
    .option('--build-context <name=value>', 'additional build contexts (name=path)', collect)
    .option('--builder <builder>', 'ignored: the daemon has one builder (for docker buildx compatibility)')
    .option(
      '--cache-from <image>',
      'images to consider as cache sources (IMAGE, type=registry,ref=IMAGE, type=local,src=DIR)',
      collect,
    )
    .option(
      '--cache-to <destination>',
      'cache export destinations (type=inline, type=registry,ref=IMAGE, type=local,dest=DIR)',
      collect,
    )
    .option('--call <method>', 'set method for evaluating build (check, outline, targets)')
    .option('--cgroup-parent <cgroup>', 'set the parent cgroup for the RUN instructions during build')
    .option('--check', 'shorthand for --call=check')
    .option('--compress', 'compress the build context using gzip')
    .addOption(new Option('--dry-run').hideHelp())
    .addOption(new Option('--exclude <pattern>').argParser(collect).hideHelp())
    .option('--cpu-period <microseconds>', 'limit the CPU CFS period', int64)
    .option('--cpu-quota <microseconds>', 'limit the CPU CFS quota', int64)
    .option('-c, --cpu-shares <weight>', 'CPU shares (relative weight)', int64)
    .option('--cpuset-cpus <cpus>', 'CPUs in which to allow execution (0-3, 0,1)')
    .option('--cpuset-mems <nodes>', 'MEMs in which to allow execution (0-3, 0,1)')
    .option('-f, --file <file>', 'name of the Dockerfile (default: PATH/Dockerfile)')
    .option('--force-rm', 'always remove intermediate containers')
    .option('--iidfile <file>', 'write the image ID to the file')
    .option('--isolation <isolation>', 'container isolation technology')
    .option('--label <label>', 'set metadata for an image', collect)
    .option('--load', 'shorthand for --output=type=docker')
    .option('-m, --memory <bytes>', 'memory limit', size64)
    .option('--memory-swap <bytes>', 'memory and swap; -1 for no limit', size64OrUnlimited)
    .option('--metadata-file <file>', 'write build result metadata to a file')
    .option('--network <mode>', 'set the networking mode for the RUN instructions during build', 'default')
    .option('--no-cache', 'do not use cache when building the image')
    .option('--no-cache-filter <stage>', 'do not cache specified stages', collect)
    .option('-o, --output <destination>', 'output destination (type=local,dest=path)', collect)
    .option('--platform <platform>', 'set target platform for build', joined)
    .option('--progress <type>', 'set type of progress output (auto, plain, tty, json, quiet)')
    .option('--provenance <value>', 'shorthand for --attest=type=provenance')
    .option('--pull', 'always attempt to pull a newer version of the image')
    .option('--push', 'shorthand for --output=type=registry')
    .option('-q, --quiet', 'suppress the build output and print image ID on success')
    .option('--rm', 'remove intermediate containers after a successful build', true)
    .option('--sbom <value>', 'shorthand for --attest=type=sbom')
    .option('--secret <secret>', 'secret to expose to the build (id=mysecret[,src=/local/secret][,env=NAME])', collect)
    .option('--security-opt <option>', 'security options', collect)
    .option('--shm-size <bytes>', 'size of /dev/shm', size64)
    .option('--squash', 'squash newly built layers into a single new layer')
    .option('--ssh <agent>', 'SSH agent socket to expose to the build (default|<id>[=<socket>])', collect)
    .option('-t, --tag <name>', 'name and optionally a tag (NAME[:TAG])', collect)
    .option('--target <stage>', 'set the target build stage to build')
    .option('--ulimit <limit>', 'ulimit options', collect)

const flagOf = (name: string): string => `--${name.replace(/[A-Z]/g, (c) => `-${c.toLowerCase()}`)}`

/** The given flags that only the classic builder knows, as they are written. */
export function onlyClassic(f: BuildFlags): string[] {
  const { memory, memorySwap, cpuPeriod, cpuQuota, cpuShares, cpusetCpus, cpusetMems, forceRm, squash } = f
  const limits = { memory, memorySwap, cpuPeriod, cpuQuota, cpuShares, cpusetCpus, cpusetMems, forceRm, squash }
  const given = Object.entries(limits).flatMap(([name, value]) => (value ? [flagOf(name)] : []))
  if (!f.rm) given.push('--rm=false')
  if (f.isolation && f.isolation !== 'default') given.push('--isolation')
  if (f.securityOpt?.length) given.push('--security-opt')
  if (!['', 'default', 'none', 'host'].includes(f.network)) given.push(`--network ${f.network}`)
  return given
}

/** The given flags that only BuildKit knows, as they are written. */
export function onlyBuildKit(f: BuildFlags): string[] {
  const { allow, annotation, attest, buildContext, cacheTo, call, check, metadataFile, noCacheFilter, output } = f
  const { dryRun, provenance, push, sbom, secret, ssh } = f
  const own = { allow, annotation, attest, buildContext, cacheTo, call, check, metadataFile, noCacheFilter, output }
  return Object.entries({ ...own, dryRun, provenance, push, sbom, secret, ssh }).flatMap(([name, value]) =>
    value ? [flagOf(name)] : [],
  )
}
