// Where Shoal's answers are meant to differ from dockerd's. A test compares this list with
// docs/reference/docker-differences.md. A bug does not belong here.
import type { DeliberateDifference, Difference } from '../compare.js'

type ExplainsLine = NonNullable<DeliberateDifference['explainsLine']>

interface Patterns {
  /** The lines that only this engine has. In a list, they follow the object's id. */
  readonly docker?: RegExp
  readonly shoal?: RegExp
  /** What this step or an earlier one has requested. */
  readonly after?: RegExp
}

const lines =
  (command: RegExp, patterns: Patterns): ExplainsLine =>
  (text, engine, { line, history }) =>
    command.test(line.split(' ', 2).join(' ')) &&
    (patterns[engine]?.test(text.replace(/^(\$\w+:\w+|ID)\./, '')) ?? false) &&
    (patterns.after?.test(`${history}\n${line}`) ?? true)

const both = (pattern: RegExp): Patterns => ({ docker: pattern, shoal: pattern })

const anyOf =
  (...rules: ExplainsLine[]): ExplainsLine =>
  (...args) =>
    rules.some((rule) => rule(...args))

const onlyRefusedBy =
  (engine: 'docker' | 'shoal', message: RegExp) =>
  (d: Difference): boolean =>
    d.docker.status !== d.shoal.status && message.test(d[engine].message)

const areBothRefused = (d: Difference): boolean => d.docker.status !== 0 && d.shoal.status !== 0

/** Whether the other engine has a line for the same field. */
const isInBoth: ExplainsLine = (text, engine, d) =>
  d[engine === 'docker' ? 'shoal' : 'docker'].lines.some((other) => other.split('=')[0] === text.split('=')[0])

/** Limits a rule to the networks that were requested like this. */
const forNetworks =
  (request: RegExp, rule: ExplainsLine): ExplainsLine =>
  (text, engine, d) => {
    const name = /^\$network:(\w+)/.exec(text)?.[1] ?? d.line.split(' ').at(-1)
    const requests = d.history.split('\n').filter((l) => l.startsWith('create network') && l.endsWith(` ${name}`))
    return requests.some((line) => request.test(line)) && rule(text, engine, d)
  }

export const DELIBERATE_ANSWERS: readonly DeliberateDifference[] = [
  {
    docker: 'some invalid requests get status 500',
    shoal: 'they get 400, 403 or 404',
    explainsLine: (_, __, d) => d.docker.lines[0] === 'status=500' && /^status=40[034]$/.test(d.shoal.lines[0] ?? ''),
  },
  {
    docker: 'an invalid request for a name that is in use gets 409, and a missing subpath 404',
    shoal: 'the status may be that of the other error, and is 400 for the subpath',
    explainsLine: (_, __, d) =>
      areBothRefused(d) &&
      (d.shoal.message.includes('cannot access path') ||
        d.docker.message.includes('already exists') !== d.shoal.message.includes('already exists')),
  },
  {
    docker: 'empty fields of networks, volumes, mounts, tasks, `Seccomp` and `JobIteration` are `null` or left out',
    shoal: 'some are `{}`, `[]`, `""`, `0` or `false`, or the reverse',
    explainsLine: anyOf(
      lines(/network|volume/, both(/^(Containers|Labels|Options|IPAM\.(Config|Options))=(null|\{\}|\[\])$/)),
      lines(/container/, both(/^HostConfig\.Mounts\.\d\.[\w.]+=(false|""|\{\})$/)),
      lines(/service/, {
        docker: /(JobIteration|Mounts\.\d\.\w+Options(\.DriverConfig)?)=\{\}$|^Volumes=null/,
        shoal: /(JobIteration\.Index=0|Seccomp\.Profile=""|IPAMOptions\.(Configs=\[\]|Driver=\{\}))$/,
      }),
    ),
  },
  {
    docker: 'warns that image mounts are experimental',
    shoal: 'warns about options without effect, a subnet that a node routes, and data that a service could lose',
    explainsLine: lines(/service|network|container/, {
      docker: /^Warnings?(=null|=""|\.0="Image mount)/,
      shoal: /^Warnings=\[\]|^Warning(s\.\d)?=".*(no effect|overlaps the route|volume|the update order is stop-first)/,
    }),
  },
  {
    docker:
      'a service with a relative bind source, or a mount with contradictory `ReadOnly…` options, is created but cannot start',
    shoal: 'it is refused',
    explains: onlyRefusedBy('shoal', /must be an absolute path on the nodes|ReadOnlyForceRecursive/),
  },
  {
    docker: "a service's mounts lose `Consistency` and some `BindOptions`, and `NonRecursive` adds a `Propagation`",
    shoal: 'they show what was requested',
    explainsLine: lines(/service/, {
      docker: /BindOptions\.Propagation="rprivate"/,
      shoal: /Mounts\.\d\.(Consistency|BindOptions\.(CreateMountpoint|ReadOnly\w+))=/,
    }),
  },
  {
    docker: 'the `File` of a secret or config has no default owner or mode',
    shoal: 'they are `0:0` and 0444',
    explainsLine: lines(/service/, {
      docker: /File\.([UG]ID=""|Mode=0)$/,
      shoal: /File\.([UG]ID="0"|Mode=292)$/,
      after: /"Name":"bare"/,
    }),
  },
  {
    docker: "`node inspect` has only the issuer of the node's certificate",
    shoal: 'it also has `Certificate`',
    explainsLine: lines(/node/, { shoal: /^Certificate\.\w+=/ }),
  },
  {
    docker: '`"Monitor": 0` means the default period',
    shoal: 'it means none',
    explainsLine: lines(/service/, { docker: /Monitor=5000000000$/, shoal: /Monitor=0$/, after: /Monitor=0/ }),
  },
  {
    docker: '`insertDefaults` gives a job update settings, and the restart condition `any`',
    shoal: 'it gives it none, and `on-failure`',
    explainsLine: lines(/inspect service/, {
      docker: /^Spec\.(Update|Rollback)Config\.|Condition="any"/,
      shoal: /Condition="on-failure"/,
      after: /Job":.*insertDefaults=true$/s,
    }),
  },
  {
    docker: "a service's `Endpoint` can miss a change of its mode, or of the number of a host-mode port",
    shoal: 'it follows the spec',
    explainsLine: anyOf(
      lines(/service/, both(/^Endpoint\.Spec(=\{\}|\.Mode=)/)),
      lines(/service/, {
        ...both(/^Endpoint\.(Spec\.)?Ports\.0\.PublishedPort=8080/),
        after: /"PublishMode":"host".*\n.*"PublishMode":"host"/s,
      }),
    ),
  },
  {
    docker: 'the rollback of a job, or of a global service without tasks, stays at `rollback_started`',
    shoal: 'it completes; a job has no `UpdateStatus`',
    explainsLine: lines(/service/, { ...both(/^UpdateStatus\./), after: /(Global|Job)":.*\nrollback service/s }),
  },
  {
    docker: "a replicated job's `DesiredTasks` is its `MaxConcurrent`",
    shoal: 'it is at most its `TotalCompletions`',
    explainsLine: lines(/list service/, { docker: /DesiredTasks=2/, shoal: /DesiredTasks=0/, after: /ReplicatedJob/ }),
  },
  {
    docker: 'a task has no `Spec.Runtime` or `Status.Stable`',
    shoal: 'it has them',
    explainsLine: lines(/wait service/, { shoal: /^(Spec\.Runtime="container"|Status\.Stable=true)/ }),
  },
  {
    docker: "refuses a service's unknown `Runtime`, and a swarm's `Name` other than `default`",
    shoal: 'applies the rest, with a warning',
    explains: onlyRefusedBy('docker', /unsupported runtime|must be named "default"/),
  },
  {
    docker: 'a swarm update drops `TaskDefaults`, and sets what it leaves out to 0',
    shoal: 'it stores `TaskDefaults`, and uses the defaults',
    explainsLine: anyOf(
      lines(/swarm/, { ...both(/^Spec\.TaskDefaults/), after: /TaskDefaults/ }),
      lines(/swarm/, { docker: /RetentionLimit=0/, shoal: /RetentionLimit=5/, after: /RetentionLimit=null/ }),
    ),
  },
  {
    docker: "a node describes Docker's plugins",
    shoal: "it describes Shoal's, and its `Disk`",
    explainsLine: lines(/node/, both(/^Description\.(Disk|Engine\.Plugins)\./)),
  },
  {
    docker: 'a local network that was given a subnet without a gateway shows none',
    shoal: 'it shows its gateway, as in Docker 29. With OpenTofu or Terraform, set `gateway` in `ipam_config`',
    explainsLine: forNetworks(/^(?!.*"overlay").*Subnet/, lines(/network/, { shoal: /^IPAM\.Config\.\d\.Gateway=/ })),
  },
  {
    docker: "an overlay network's default gateway is the first address of `IPRange`, and tasks show it as requested",
    shoal: 'it is the first address of the subnet',
    explainsLine: anyOf(
      lines(/wait service/, { docker: /Network\.Spec\.IPAMOptions\.Configs\.0\.Gateway=/ }),
      (text, engine, d) =>
        (engine === 'docker' ? /Gateway=".*\.128"/ : /Gateway=".*\.1"/).test(text) && isInBoth(text, engine, d),
    ),
  },
  {
    docker:
      'an overlay network drops `AuxiliaryAddresses`, and may add the IPAM option `com.docker.network.ipam.serial`',
    shoal: 'it has what was requested',
    explainsLine: lines(/network/, { docker: /ipam\.serial=/, shoal: /AuxiliaryAddresses\./, after: /"overlay"/ }),
  },
  {
    docker: 'an overlay network with an IPv6 subnet is created, but gets no addresses',
    shoal: 'it gets them',
    explains: (d) => /^create network.*"overlay".*fd00:/.test(d.line) && d.docker.status + d.shoal.status === 0,
  },
  {
    docker: 'a bridge network with the scope `swarm` shows no `IPAM` and no `Options`',
    shoal: 'it shows what was requested',
    explainsLine: forNetworks(
      /Scope="swarm"/,
      lines(/network/, { docker: /^IPAM\.Driver=""/, shoal: /^(IPAM|Options)\./ }),
    ),
  },
  {
    docker: 'an overlay network in use lists `Peers`, and a container `lb-NAME`',
    shoal: 'it has neither',
    explainsLine: lines(/network/, { docker: /^(Peers\.|Containers\.lb-)/ }),
  },
  {
    docker: 'a config-only network has the driver `null`, and cannot be internal or attachable',
    shoal: 'it shows the requested driver, and accepts both',
    explainsLine: lines(/network/, { docker: /^Driver="null"/, shoal: /^Driver="bridge"/, after: /ConfigOnly/ }),
    explains: onlyRefusedBy('docker', /can only contain network specific fields/),
  },
  {
    docker: 'the filter `name` matches only the whole name of a swarm network',
    shoal: 'it matches any part, as for local networks',
    explainsLine: lines(/list network/, {
      docker: /^=\{\}/,
      shoal: /./,
      after: /"(overlay|swarm)".*\{"name":[^\n]*$/s,
    }),
  },
  {
    docker: 'an image has `DockerVersion` and `GraphDriver.Data`',
    shoal: 'they are empty, and it also has `ContainerConfig` and `Descriptor`',
    explainsLine: lines(/inspect image/, both(/^(DockerVersion|GraphDriver\.Data|ContainerConfig|Descriptor)\b/)),
  },
  {
    docker: '`image prune -a` removes all tags but one from an image that a container uses',
    shoal: 'the image keeps its tags',
    explains: (d) =>
      /^prune image.*"false"/.test(d.line) &&
      d.history.includes('create container') &&
      d.docker.lines.length > 0 &&
      d.docker.lines.every((line) => line.includes('Untagged')),
  },
  {
    docker: '`rmi` does not list layers that a container still uses',
    shoal: 'it lists them, and they are deleted with the container',
    explainsLine: lines(/(remove|prune) image/, { shoal: /Deleted="sha256:ID"/, after: /create container.*force=1/s }),
  },
  {
    docker: 'an image mount shows a directory as its `Source`, and a `Propagation`',
    shoal: "it shows the image's ID",
    explainsLine: lines(/inspect container/, {
      docker: /Source=".*\/merged|Propagation="rprivate"/,
      shoal: /Source="sha256:|Propagation=""/,
      after: /"Type":"image".*\n.*$/,
    }),
  },
  {
    docker: "what the host mounts in a volume's directory appears in running containers",
    shoal: 'it appears at their next start',
    explainsLine: lines(/start container/, {
      docker: /propagation="(master|shared|shared master)"/,
      shoal: /propagation=""/,
      after: /("Type":"(volume|image)"|"two:).*\n.*\n.*$/,
    }),
  },
  {
    docker: 'with runc 1.1.5, a tmpfs has the mode of the directory that it hides',
    shoal: 'only if no mode was requested',
    explainsLine: anyOf(
      lines(/start container/, { ...both(/\.root=/), after: /(mode=|"Mode":).*\n.*\n.*$/ }),
      (text, engine, d) =>
        text.includes('.tmpfs=') &&
        (engine === 'shoal'
          ? d.docker.lines.includes(text.replace(',mode=755', ''))
          : d.shoal.lines.some((line) => line.replace(',mode=755', '') === text)),
    ),
  },
  {
    docker:
      'refuses `TmpfsOptions.Options` other than `exec` and `noexec`, `ReadOnlyNonRecursive` without `ReadOnly`, and a `Subpath` of an anonymous volume',
    shoal: 'accepts them, but a container does not start without its subpath',
    explains: onlyRefusedBy('docker', /invalid option: uid|!ReadOnly && BindOptions|Subpath when using anonymous/),
  },
]
