// Where shoal is meant to send another request than docker. A test compares this list with the manual.
import type { Difference } from './compare.js'

interface Deliberate {
  /** The two cells of the manual's table. */
  readonly docker: string
  readonly shoal: string
  readonly matches: (d: Difference, commandLine: string) => boolean
}

const refused = (d: Difference, message: RegExp): boolean => d.field === 'error' && message.test(d.docker)
const elements = (list: string): string[] => list.slice(1, -1).split(', ').filter(Boolean)
const onlyIn = (list: string, other: string): string[] => elements(list).filter((e) => !elements(other).includes(e))
const hasMore = (d: Difference): boolean => onlyIn(d.docker, d.shoal).length === 0
const lastName = (d: Difference): string => d.field.split('.').at(-1)!
const hasTwice = (list: string, key: RegExp): boolean =>
  new Set(elements(list).map((e) => key.exec(e)?.[0])).size < elements(list).length

const FLAG_OF: Readonly<Record<string, string>> = {
  constraints: 'constraint',
  genericresources: 'generic-resource',
  groups: 'group',
  mounts: 'mount',
  nameservers: 'dns',
  options: 'dns-option',
  ports: 'publish',
  search: 'dns-search',
}

export const DELIBERATE: readonly Deliberate[] = [
  {
    docker: 'refuses flags that contradict each other, such as `--rm --restart always`, or two secrets with one target',
    shoal: 'sends them, and the daemon decides',
    matches: (d) =>
      refused(
        d,
        /cannot attach both|both --restart and --rm|aliases are only|duplicate (secret|config) target|mixed discrete|replicas-max-per-node can only|not supported for jobs/,
      ),
  },
  {
    docker:
      'refuses `--ip` or `--network-alias` beside the same option in `--network`, and `--no-healthcheck` of a service beside `--health-cmd`',
    shoal: 'uses `--ip`, `--network-alias` and `--health-cmd`',
    matches: (d, line) =>
      refused(d, /and per-network/) || (line.startsWith('service') && refused(d, /--no-healthcheck conflicts/)),
  },
  {
    docker: 'refuses to remove a node label or generic resource that is not there, and the same `--gateway` twice',
    shoal: 'succeeds',
    matches: (d) => refused(d, /could not find generic|doesn't exist in node|multiple gateways|corresponding subnet/),
  },
  {
    docker: 'refuses, or lists twice, a network, mount, secret, config or placement preference that is added again',
    shoal: 'replaces it',
    matches: (d) =>
      refused(d, /already attached|duplicate mount target/) ||
      (/^(secrets|configs)$/.test(lastName(d)) && hasTwice(d.docker, /file\.name \S+/)) ||
      (lastName(d) === 'preferences' && hasTwice(d.docker, /.*/)),
  },
  {
    docker:
      'removes a port, mount, constraint, group, DNS setting or generic resource that one update both adds and removes',
    shoal: 'removes first and then adds, as for all other lists',
    matches: (d, line) =>
      hasMore(d) && ['add', 'rm'].every((verb) => line.includes(`--${FLAG_OF[lastName(d)]}-${verb}=`)),
  },
  {
    docker: 'keeps a port that `--publish-add` gives another mode beside the new one',
    shoal: 'changes its mode',
    matches: (d, line) =>
      lastName(d) === 'ports' &&
      /--publish-add=(published=8080,target=80,mode=host|8080:80)/.test(line) &&
      onlyIn(d.docker, d.shoal).some((port) => port.includes('8080')),
  },
  {
    docker: "refuses a host's address in a service's `--publish`",
    shoal: 'publishes the port in host mode, on that address',
    matches: (d) => refused(d, /hostip is not supported/),
  },
  {
    docker: '`--publish-rm` ignores the published port, and assumes TCP and the routing mesh',
    shoal: 'removes the ports that match in all that is given: `80` all for port 80, `8080:80` only that one',
    matches: (d, line) => lastName(d) === 'ports' && /--publish-rm=(8080:)?80 /.test(line),
  },
  {
    docker:
      '`--cap-add` of a dropped capability only cancels the drop, and takes a second update to add it; likewise `--cap-drop`',
    shoal: 'adds or drops it at once',
    matches: (d, line) =>
      /^capability/.test(lastName(d)) &&
      line.startsWith('service update') &&
      (hasMore(d) || d.shoal === '["ALL"]') &&
      onlyIn(d.shoal, d.docker).every((name) =>
        new RegExp(`--cap-${lastName(d).slice(10)}=(cap_)?${JSON.parse(name)}`, 'i').test(line),
      ),
  },
  {
    docker: 'ignores other `--cap-drop` values of a service if `ALL` is both added and dropped',
    shoal: 'drops them',
    matches: (d, line) =>
      lastName(d) === 'capabilitydrop' && hasMore(d) && /--cap-add=all/i.test(line) && /--cap-drop=all/i.test(line),
  },
  {
    docker:
      'ignores `--log-opt` of a service without `--log-driver`, and in an update `--max-concurrent` and a single `--health-start-interval`',
    shoal: 'applies them',
    matches: (d, line) =>
      (d.field.endsWith('logdriver.options') && line.includes('--log-opt') && !line.includes('--log-driver')) ||
      (line.startsWith('service update') &&
        Object.entries({ maxconcurrent: '--max-concurrent', startinterval: '--health-start-interval' }).some(
          ([field, flag]) => lastName(d) === field && line.includes(flag),
        )),
  },
  {
    docker:
      'refuses `--max-concurrent` for a service that is no replicated job, and `service update --replicas` for one that is',
    shoal: 'warns of the first, and sets the completions for the second',
    matches: (d) => refused(d, /max-concurrent can only|replicas can only be used with replicated mode/),
  },
  {
    docker: "any health flag turns a service's disabled health check on again",
    shoal: 'only `--health-cmd` does; an empty one returns to that of the image',
    matches: (d, line) =>
      d.shoal === '["NONE"]' && d.docker === '' && !line.includes('--health-cmd') && line.startsWith('service update'),
  },
  {
    docker: "`service create --entrypoint ''` keeps the image's entrypoint",
    shoal: 'removes it, as `run` does',
    matches: (d, line) => lastName(d) === 'command' && d.docker === '' && /^service create.* --entrypoint= /.test(line),
  },
  {
    docker: "removes all quotes and backslashes from a service's `--args` and `--entrypoint`, as a shell does",
    shoal: 'keeps those inside a word without spaces, such as `--json={"a":1}`',
    matches: (d) => ['args', 'command'].includes(lastName(d)) && d.shoal.replaceAll('\\"', '') === d.docker,
  },
  {
    docker: "`service update --image` restricts the service to the image's platforms",
    shoal: 'unless it had no restriction and none of its nodes has one of them',
    matches: (d, line) => lastName(d) === 'platforms' && d.shoal === '' && line.startsWith('service update'),
  },
  {
    docker: 'an update of one DNS setting sorts the name servers and the search domains',
    shoal: 'sorts only the list that is changed',
    matches: (d, line) =>
      d.field.includes('.dnsconfig.') &&
      line.startsWith('service update') &&
      elements(d.shoal).sort().join() === elements(d.docker).join(),
  },
  {
    docker: '`--label-file` skips a name without a value',
    shoal: 'sets an empty label, as `--label` does',
    matches: (d, line) => line.includes('--label-file') && d.shoal.replace(',["f",""]', '') === d.docker,
  },
  {
    docker: '`network connect --driver-opt a=b,c=d` sets two options',
    shoal: 'sets one, whose value has a comma: repeat the flag for two',
    matches: (d, line) => lastName(d) === 'driveropts' && /--driver-opt=\S+,/.test(line),
  },
  {
    docker: '`swarm update --external-ca` without `cacert` stores the current root with it',
    shoal: 'stores none, which stands for the current root',
    matches: (d) => lastName(d) === 'externalcas' && d.docker.replaceAll('cacert "root" ', '') === d.shoal,
  },
]

export const isDeliberate = (d: Difference, commandLine: string): boolean =>
  DELIBERATE.some(({ matches }) => matches(d, commandLine))
