// All `shoal.*` labels. Validation reads this table, and docs/reference/labels.md is generated from it.
import { parseNonNegativeDuration } from '../duration.js'
import { parseSize } from '../size.js'

/** What can have labels. `container` stands for the containers of a service. */
export type LabelPlace = 'service' | 'container' | 'volume' | 'network' | 'secret' | 'config' | 'node'

export interface LabelDefinition {
  /** The objects on which Shoal reads the label. The list is empty if that is none of the swarm's objects. */
  readonly places: readonly LabelPlace[]
  /** The lowest role that may set it. `manager/stack-policy` also checks a deployer's value. */
  readonly role: 'deployer' | 'admin'
  /** What the label means. This text and the default are in Markdown. */
  readonly meaning: string
  /** The default and an example. They are absent if only Shoal sets the label. */
  readonly usage?: { readonly default: string; readonly example: string }
  /** The values that have a meaning, for a label without a parser. */
  readonly values?: readonly string[]
  /** The syntax of a label that an earlier version has left to users. A stored value without it has no effect. */
  readonly syntax?: LabelSyntax
  /** A change of it on a sized volume restarts no task. `live-labels.ts` has the whole rule. */
  readonly appliesLive?: true
  /** A volume loses it when an update removes it from the mount. So it does with all labels of backups. */
  readonly isRemovable?: true
  /** Whether all members of a group share the label. */
  readonly isShared?: true
  /** What it configures, if that needs further hosts. A project's deploy leaves it out until the swarm has those. */
  readonly needs?: 'standby' | 'failover'
  /** It has no effect, and the manual does not list it. Volumes and files of an earlier version may have it. */
  readonly isObsolete?: true
  /** An alternative name of the label. */
  readonly alias?: string
}

interface LabelSyntax {
  /** Gets the value trimmed and in lower case. The label's own validation decides about those that match. */
  readonly matches: (value: string) => boolean
  readonly remedy: string
}

/** Whether a value of shoal.group is `none` or the name of a group. It must be trimmed and in lower case. */
export const isGroupValue = (value: string): boolean => /^[a-z0-9][a-z0-9_.-]{0,62}$/.test(value)

const durationSyntax = (example: string): LabelSyntax => ({
  matches: (value) => value === 'none' || parseNonNegativeDuration(value) !== null,
  remedy: `give a duration such as ${example}`,
})

export const LABELS: Readonly<Record<string, LabelDefinition>> = {
  'shoal.address-job.ttl': {
    places: ['service'],
    role: 'admin',
    meaning: 'Makes a job an [address job](address-jobs.md), and says how long clients may cache an address',
    usage: { default: 'none', example: '30s' },
  },
  'shoal.affinity': {
    places: ['service'],
    role: 'deployer',
    meaning:
      '`client` sends all connections of a client to one task, as long as it runs. It does not apply to the gateway',
    usage: { default: '`none`', example: 'client' },
    values: ['client', 'none'],
  },
  'shoal.autoscale': {
    places: ['service'],
    role: 'deployer',
    meaning: 'The range of replicas, and the target CPU usage in percent of the reservation',
    usage: { default: 'off', example: 'min=2,max=20,cpu=60' },
  },
  'shoal.autoscale.replicas': {
    places: ['service'],
    role: 'deployer',
    meaning: 'The replica count of an autoscaled service, as the API has shown it. It is not stored',
  },
  'shoal.backup': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The schedule of backups, as in crontab. The volume also gets a home',
    usage: { default: 'none', example: '0 3 * * *' },
    isShared: true,
  },
  'shoal.backup.timezone': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The time zone of the schedules of backups and verifications',
    usage: { default: '`UTC`', example: 'Europe/Berlin' },
    isShared: true,
  },
  'shoal.backup.target': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The backup target',
    usage: { default: 'the first that was added', example: 'main' },
    isShared: true,
  },
  'shoal.backup.mode': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'What happens to containers during a backup: `pause`, `stop`, `live` or `command`',
    usage: { default: '`pause`', example: 'stop' },
    isShared: true,
  },
  'shoal.backup.replicas': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'With a volume for each replica: back up `all`, one at a time, or only that of `one` healthy replica',
    usage: { default: '`all`', example: 'one' },
    isShared: true,
  },
  'shoal.backup.keep': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'How many backups to keep: `last`, `hourly`, `daily`, `weekly`, `monthly`, `yearly` and `manual`',
    usage: { default: 'all', example: 'daily=7,weekly=4' },
    isShared: true,
  },
  'shoal.backup.prune': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'When 0.7.0 has freed the space of expired backups',
    isShared: true,
    isObsolete: true,
  },
  'shoal.backup.command': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The command whose output is saved. It implies the mode `command`',
    usage: { default: 'none', example: 'pg_dump -U postgres postgres' },
    isShared: true,
  },
  'shoal.backup.restore-command': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The command that loads that output from its standard input',
    usage: { default: 'none', example: 'psql -U postgres -v ON_ERROR_STOP=1' },
  },
  'shoal.backup.max-pause': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'How long containers stay paused or stopped, at most `1h`',
    usage: { default: '`60s`', example: '5m' },
    isShared: true,
  },
  'shoal.backup.max-shrink': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'By how much a backup may be smaller than the one before it. `100%` turns the check off',
    usage: { default: '`50%`', example: '80%' },
    isShared: true,
  },
  'shoal.backup.verify': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The schedule on which the latest backup is verified',
    usage: { default: 'none', example: '0 5 * * 0' },
    isShared: true,
  },
  'shoal.backup.verify-command': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'A command that checks the restored files in a verification',
    usage: { default: 'none', example: 'test -s dump' },
  },
  'shoal.backup-verification': {
    places: [],
    role: 'admin',
    meaning: 'Marks the container that runs a verify command',
  },
  'shoal.build.cache': {
    places: [],
    role: 'admin',
    meaning: 'The inline build cache of an image',
  },
  'shoal.clear-text': {
    places: [],
    role: 'admin',
    meaning: 'Marks a swarm for which `--data-path vxlan` has [accepted clear text](preflight.md#encryption)',
  },
  'shoal.copy-of': {
    places: ['service'],
    role: 'admin',
    meaning:
      'Marks a service of a [sealed copy](copies.md) that mounts the project files of this stack, and a container with a host name from it',
  },
  'shoal.domain': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning:
      "The routes of the gateway: `NAME[/PATH][:PORT]`, separated by commas. The container's port is 80 by default",
    usage: { default: 'none', example: 'shop.example.com:3000' },
  },
  'shoal.domain.tls': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'Where certificates come from: `acme`, `internal`, `secret:NAME` or `none`',
    usage: { default: '`internal` for internal names, else `acme`', example: 'secret:shop-tls' },
  },
  'shoal.domain.redirect': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning:
      'Names that redirect to the first domain, and [routes that redirect to a URL](gateway.md#redirects): `NAME[/PATH]=URL`',
    usage: { default: 'none', example: 'www.shop.example.com' },
  },
  'shoal.domain.protocol': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'The protocol of the tasks: `http`, `h2c` or `h2c-only`',
    usage: { default: '`http`', example: 'h2c' },
  },
  'shoal.domain.allow': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'The addresses and subnets that may use the routes',
    usage: { default: 'all', example: '192.0.2.0/24,2001:db8::/32' },
  },
  'shoal.domain.auth': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'The secret with an htpasswd file, for HTTP basic authentication',
    usage: { default: 'none', example: 'secret:staging-users' },
  },
  'shoal.domain.error-page': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'The config with the page for status 503',
    usage: { default: 'a short page', example: 'config:maintenance' },
  },
  'shoal.domain.compress': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning:
      'Which responses are [compressed](gateway.md#compression): `auto` for HTML, CSS, JavaScript and SVG, `all` for JSON, XML and plain text too, or `none`',
    usage: { default: '`auto`', example: 'all' },
  },
  'shoal.domain.headers': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'The [headers that responses get](gateway.md#response-headers), with one `NAME: VALUE` in each line',
    usage: { default: 'none', example: 'Strict-Transport-Security: max-age=31536000' },
  },
  'shoal.domain.rate-limit': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'How many [requests each client may send](gateway.md#rate-limits) to a route: `COUNT/s` or `COUNT/m`',
    usage: { default: '`none`', example: '600/m' },
  },
  'shoal.domain.check': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'A path that each gateway requests every 10 s. Three failures in a row are a problem',
    usage: { default: 'no check', example: '/health' },
  },
  'shoal.domain.hold': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning:
      'How long gateways [hold requests](holds.md) while the service or another one of its stack restarts: `1s` to `5m`. With `none`, its restarts hold no route',
    usage: { default: 'its own routes are not held', example: '30s' },
  },
  'shoal.domain.max-error-rate': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning:
      'An update waits for the responses of its new tasks, and is [rolled back](release-errors.md#roll-back-automatically) if a higher share of them are errors',
    usage: { default: '`none`', example: '5%' },
  },
  'shoal.dump': {
    places: ['service'],
    role: 'deployer',
    meaning:
      "A command whose output is saved as a [dump](dumps.md) with each backup of the service's volume group, or `auto` for PostgreSQL, MariaDB and MySQL",
    usage: { default: '`none`', example: 'pg_dump -U postgres postgres' },
  },
  'shoal.failover.after': {
    places: ['volume'],
    role: 'deployer',
    appliesLive: true,
    isRemovable: true,
    meaning: 'How long its standby waits before it takes over: `20s` to `1m`. It needs `shoal.failover.max-loss`',
    usage: { default: '`1m`', example: '20s' },
    syntax: durationSyntax('30s'),
    isShared: true,
    needs: 'failover',
  },
  'shoal.failover.lossless': {
    places: ['volume'],
    role: 'deployer',
    appliesLive: true,
    isRemovable: true,
    meaning:
      "With `true`, the responses to its stack's writes [wait for its standby](failover.md#lossless-failover). It needs `shoal.failover.max-loss`",
    usage: { default: "`true` for a project's data, otherwise `false`", example: 'true' },
    syntax: { matches: (value) => value === 'true' || value === 'false', remedy: 'use the value true or false' },
    isShared: true,
    needs: 'failover',
  },
  'shoal.failover.max-loss': {
    places: ['volume'],
    role: 'deployer',
    isRemovable: true,
    meaning: 'Its standby takes over unattended if the writes of at most this long are lost: at least `1m`, or `none`',
    usage: { default: 'only `shoal volume failover`', example: '2m' },
    syntax: durationSyntax('2m'),
    isShared: true,
    needs: 'failover',
  },
  'shoal.gateway': {
    places: ['network'],
    role: 'admin',
    meaning: 'Marks the network between gateways and tasks',
  },
  'shoal.group': {
    places: ['volume'],
    role: 'deployer',
    meaning:
      'Volumes of a stack with the same name here are a [group](volume-groups.md), with one home, size, standby and backup. `none` leaves it',
    usage: { default: 'a group of its own', example: 'data' },
    syntax: {
      matches: (value) => isGroupValue(value.replace(/\{\{[^}]*\}\}/g, '1')),
      remedy: 'give a name of up to 63 letters, digits, ".", "_" and "-"',
    },
  },
  'shoal.health': {
    places: ['service'],
    role: 'deployer',
    meaning:
      'A task whose health check fails is replaced with `liveness`. With `readiness` it keeps running, and gets no requests',
    usage: { default: '`liveness`', example: 'readiness' },
    syntax: { matches: (value) => ['liveness', 'readiness'].includes(value), remedy: 'use liveness or readiness' },
  },
  'shoal.home': {
    places: ['volume'],
    role: 'deployer',
    meaning: '`one` keeps the volume and all its tasks on one node. `none` is for caches',
    usage: { default: 'with volume homes on, a home if one replica writes to it', example: 'one' },
  },
  'shoal.hostname': {
    places: ['node'],
    role: 'admin',
    meaning: "Confirms a worker's new host name",
    usage: { default: 'none', example: 'db2' },
  },
  'shoal.images': {
    places: ['node'],
    role: 'admin',
    meaning: "`trusted` makes the images that a worker builds or loads count as a manager's do",
    usage: { default: 'none', example: 'trusted' },
  },
  'shoal.job.timeout': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'How long a run of a job may take, with all its retries. Then its tasks are stopped, and it has failed',
    usage: { default: 'no limit', example: '30m' },
    syntax: durationSyntax('30m'),
  },
  'shoal.logs.keep': {
    places: ['service'],
    role: 'deployer',
    meaning: '`false` excludes the service from log retention',
    usage: { default: '`true`', example: 'false' },
    syntax: { matches: (value) => value === 'true' || value === 'false', remedy: 'use the value true or false' },
  },
  'shoal.max-concurrent': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'How many tasks of a replicated job run at once',
    usage: { default: 'all replicas', example: '2' },
  },
  'shoal.min-available': {
    places: ['service'],
    role: 'deployer',
    meaning:
      'How many replicas stay available during updates, drains, moves, reboots and backups: a number, or `majority`',
    usage: { default: 'none', example: 'majority' },
    syntax: { matches: (value) => /^(\d+|majority)$/.test(value), remedy: 'use a number of replicas, or majority' },
  },
  'shoal.placement': {
    places: ['service'],
    role: 'deployer',
    meaning: 'Ranks nodes by their reservations: `spread` or `binpack`',
    usage: { default: 'by the number of tasks', example: 'binpack' },
  },
  'shoal.placement.with': {
    places: ['service'],
    role: 'deployer',
    meaning: 'Services that each need a task on the node',
    usage: { default: 'none', example: 'api' },
  },
  'shoal.placement.with-stack': {
    places: ['service'],
    role: 'deployer',
    meaning:
      "With `true`, its stack's services [run on its node](placement.md#stack-affinity). With `false`, it is left out of that",
    usage: { default: '`true` for a service of a project that watches its host', example: 'true' },
    values: ['true', 'false'],
  },
  'shoal.placement.avoid': {
    places: ['service'],
    role: 'deployer',
    meaning: 'Services that must have no task on the node',
    usage: { default: 'none', example: 'db,cache' },
  },
  'shoal.prefer-local': {
    places: ['service'],
    role: 'deployer',
    meaning: 'Published ports forward to a task on the host that the client connected to, if there is one',
    usage: { default: '`false`', example: 'true' },
    values: ['true', 'false'],
  },
  'shoal.public-address': {
    places: ['node'],
    role: 'admin',
    meaning: 'The addresses that an [address job](address-jobs.md#addresses) publishes for this gateway',
    usage: { default: "the node's address, if it is public", example: '203.0.113.7,2001:db8::7' },
  },
  'shoal.replaces': {
    places: ['node'],
    role: 'admin',
    meaning:
      'The host names of lost nodes whose [absolute paths](projects.md#absolute-paths) this node takes over. The leader then removes the label',
    usage: { default: 'none', example: 'db1,db2' },
  },
  'shoal.rebalance': {
    places: ['service'],
    role: 'deployer',
    meaning: 'With `false`, a rebalance moves none of its tasks',
    usage: { default: '`true`', example: 'false' },
  },
  'shoal.rehearsal.assets': {
    places: ['service'],
    role: 'deployer',
    meaning:
      'With `false`, a [rehearsal](rehearsals.md#what-is-verified) does not request the scripts and style sheets of its pages',
    usage: { default: '`true`', example: 'false' },
    values: ['true', 'false'],
  },
  'shoal.schedule': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'The schedule of a job, as in crontab',
    usage: { default: 'none', example: '0 3 * * *' },
  },
  'shoal.schedule.timezone': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'The time zone of the schedule',
    usage: { default: '`UTC`', example: 'Europe/Berlin' },
    alias: 'shoal.schedule.zone',
  },
  'shoal.schedule.catch-up': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'How late a run may begin if no manager could start it in time',
    usage: { default: '`1m`', example: '2h' },
  },
  'shoal.schedule.overlap': {
    places: ['service', 'container'],
    role: 'deployer',
    meaning: 'If the last run is not over: `skip` the new one, let it `wait`, or `replace` the old one',
    usage: { default: '`skip`', example: 'wait' },
  },
  'shoal.secret-env': {
    places: ['container'],
    role: 'deployer',
    meaning:
      "[Environment variables](secrets.md#environment-variables) from the service's secrets: `VARIABLE=SECRET`, separated by commas",
    usage: { default: 'none', example: 'DB_PASSWORD=password' },
    syntax: {
      matches: (value) => value === '' || value.includes('='),
      remedy: 'give entries of the form VARIABLE=SECRET',
    },
  },
  'shoal.simulated': {
    places: [],
    role: 'admin',
    meaning: "The engine label of a lab's simulated workers",
  },
  'shoal.size': {
    places: ['volume'],
    role: 'deployer',
    appliesLive: true,
    meaning:
      'Its [size](volumes.md#sized-volumes), which is reserved on the host, or `none`. The volume also gets a home',
    usage: { default: 'no limit', example: '40G' },
    syntax: { matches: (value) => value === 'none' || parseSize(value) !== null, remedy: 'give a size such as 40G' },
    isShared: true,
  },
  'shoal.source': {
    places: ['volume'],
    role: 'deployer',
    meaning: "Set by `shoal deploy`: the version of a [project's path](projects.md#data) that the volume follows",
  },
  'shoal.restore-points': {
    places: ['volume'],
    role: 'deployer',
    appliesLive: true,
    isRemovable: true,
    meaning:
      'For how long it keeps snapshots from before each deploy, and periodic ones: `1m` to `30d`, or `none`. It needs `shoal.size`',
    usage: { default: '`none`', example: '1d' },
    syntax: durationSyntax('1d'),
    isShared: true,
  },
  'shoal.standby': {
    places: ['volume'],
    role: 'deployer',
    appliesLive: true,
    isRemovable: true,
    meaning: 'How often a second node receives a snapshot of it: `1s` to `1h`, or `none`. It needs `shoal.size`',
    usage: { default: '`none`', example: '10s' },
    syntax: durationSyntax('10s'),
    isShared: true,
    needs: 'standby',
  },
  'shoal.standby.max-interval': {
    places: ['volume'],
    role: 'deployer',
    appliesLive: true,
    isRemovable: true,
    meaning:
      'The longest interval of its snapshots under [heavy writes](standby.md#heavy-writes), or `none` for a fixed one',
    usage: { default: '`none`', example: '1m' },
    syntax: durationSyntax('1m'),
    isShared: true,
    needs: 'standby',
  },
  'shoal.survive': {
    places: ['service'],
    role: 'deployer',
    meaning:
      'With `host`, it is a problem if the service [would need an operator](forecast.md#require-it) after the failure of any one host',
    usage: { default: '`none`', example: 'host' },
    values: ['host', 'none'],
  },
  'shoal.host-path': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The [imported path](projects.md#importing-a-path) that the volume stands for. `shoal deploy` sets it',
  },
  'shoal.path': {
    places: ['volume'],
    role: 'deployer',
    meaning: 'The [path in the project](projects.md#writable-paths) that the volume stands for. `shoal deploy` sets it',
  },
  'shoal.writers': {
    places: ['volume'],
    role: 'deployer',
    meaning:
      'Its [writers](volumes.md#writers): `one` container at a time, or `shared` by several, which allows `start-first`',
    usage: { default: 'any number, but no second PostgreSQL or Redis', example: 'one' },
    syntax: { matches: (value) => ['one', 'shared'].includes(value), remedy: 'use one or shared' },
  },
}

/** The definition of a label, by its name or its alias. */
export const findLabel = (key: string): LabelDefinition | undefined =>
  Object.hasOwn(LABELS, key) ? LABELS[key] : Object.values(LABELS).find(({ alias }) => alias === key)

/** A label and those below it, without aliases: `shoal.backup`, `shoal.backup.keep` and so on. */
export const labelGroup = (base: string): string[] =>
  Object.keys(LABELS).filter((key) => key === base || key.startsWith(`${base}.`))

/** The labels that configure a standby, or its automatic failover. */
export const labelsNeeding = (what: NonNullable<LabelDefinition['needs']>): string[] =>
  Object.keys(LABELS).filter((key) => LABELS[key]!.needs === what)
