// Swarm mode's behaviours, and where each is tested. Row numbers have no meaning but their order: part and place in it.

/** A test by its file below test/ and words of its title, or of its line for this, as they stand there; or why the row does not hold in Shoal. */
export type Row = readonly [behaviour: string, tested: readonly (readonly [file: string, title: string])[] | string]

const orchestrator = 'manager/orchestrator'
const replicated = `${orchestrator}/replicated.test.ts`
const updates = `${orchestrator}/updates.test.ts`
const services = 'manager/control/services.test.ts'
const objects = 'manager/control/objects.test.ts'
const store = 'manager/store/store.test.ts'
const scheduler = 'manager/scheduler/scheduler.test.ts'
const placement = 'manager/scheduler/placement.test.ts'
const allocator = 'manager/allocator/allocator.test.ts'
const membership = 'manager/membership.test.ts'
const join = 'manager/ca/join.test.ts'
const tracker = 'manager/dispatcher/liveness-tracker.test.ts'
const sessions = 'manager/dispatcher/sessions.test.ts'
const state = 'manager/dispatcher/state.test.ts'
const agent = 'worker/agent/agent.test.ts'
const tasks = 'worker/tasks/tasks.test.ts'
const plan = 'worker/executor/container-config.test.ts'
const controller = 'worker/executor/controller.test.ts'
const templates = 'worker/dependencies/template.test.ts'
const members = 'raft/node/cluster.test.ts'
const walk = 'integration/docker-walk-swarm.test.ts'
const suites = 'integration/client-suites.test.ts'
const bodies = 'api/swarm-bodies.test.ts'
const overlay = 'overlay/cluster.test.ts'
const paths = 'overlay/paths.test.ts'
const reach = 'integration/reach.test.ts'
const operators = 'integration/operators.test.ts'
const local = 'overlay/local.test.ts'
const secrets = 'integration/secrets.test.ts'

const INIT_TO_LEAVE = [walk, 'a swarm from init to leave'] as const
const LOCKED = [walk, 'a locked swarm: roles, secrets, configs, stacks'] as const
const HOSTS = ['integration/cluster.test.ts', 'five hosts: what the managers say is what runs'] as const

export const PARTS: readonly { readonly name: string; readonly rows: readonly Row[] }[] = [
  {
    name: 'objects and the store',
    rows: [
      ['ids have 25 characters of base 36', [LOCKED]],
      [
        'an update with an old version changes nothing; what managers write by themselves makes none old',
        [
          [services, 'a stale version as out of sequence'],
          [objects, 'what was read can be updated whatever managers write meanwhile'],
        ],
      ],
      ['versions are raft indexes and rise', [[store, 'with the raft index as its version']]],
      ['full id, then name, then unique prefix', [[objects, 'lookup takes the full id, then the name']]],
      [
        'names: their form, unique without regard to case',
        [
          [store, 'names are unique without regard to case'],
          [services, 'secrets and configs: sizes, names'],
        ],
      ],
      ['many changes go in few raft entries', [[replicated, 'a thousand replicas appear in a few entries']]],
      ['readers have a snapshot, watchers miss nothing', [[store, 'a snapshot cut anywhere restores the same state']]],
      ['no rename, no change of mode', [[services, 'rename and mode change are refused']]],
    ],
  },
  {
    name: 'raft, managers, leadership',
    rows: [
      ['settings of raft and their defaults', [[objects, 'the cluster object hides keys, fills defaults']]],
      ['any manager answers', [['manager/manager.test.ts', 'a service created at a follower runs']]],
      ['another manager leads, tasks run on', [HOSTS]],
      [
        'without a majority: no writes, how many managers there are and are needed, tasks run on',
        [
          [membership, 'without a majority the API says so'],
          [agent, 'with no manager at all a restarted agent goes on with its tasks'],
        ],
      ],
      ['ids of members are never used again', [[members, 'and it comes back only under a new id']]],
      [
        'force-new-cluster keeps the state and takes the address given',
        [
          [membership, 'force-new-cluster goes on with what the survivor has'],
          [membership, 'a manager that comes back with another address is found there'],
        ],
      ],
      [
        'no demotion that costs the quorum',
        [
          [membership, 'the last manager is not demoted'],
          [objects, 'a demotion that would lose the quorum is refused'],
        ],
      ],
      ['a leader that is demoted hands over first', [[membership, 'a leader that is demoted hands over first']]],
      [
        'a promoted worker joins raft, and its tasks run on',
        [
          [membership, 'a worker is promoted, becomes a member'],
          [reach, 'its tasks do not notice'],
        ],
      ],
      [
        'leave: workers at once, managers by force',
        [INIT_TO_LEAVE, [agent, 'a leaving node stops and removes its tasks']],
      ],
      [
        'node rm: only what is down; its certificate is refused',
        [
          [objects, 'removal asks for a node that is down, and is remembered'],
          [join, 'a removed node cannot renew'],
        ],
      ],
      ['two managers bring a warning', [[bodies, 'info warns of a swarm with two managers']]],
      [
        'a worker answers 503 to what is for managers, and knows where they are',
        [
          ['integration/bad-input.test.ts', 'a swarm: tokens, addresses, services'],
          [reach, 'range .Swarm.RemoteManagers'],
        ],
      ],
      ['log and snapshots are sealed', [[members, 'no plaintext stays on disk']]],
    ],
  },
  {
    name: 'certificates, tokens, locked managers',
    rows: [
      ['the form of join tokens', [['manager/ca/ca.test.ts', 'a join token pins the root by its digest']]],
      ['a rotated token admits nobody', [[join, 'a rotated token admits nobody; nodes that are in stay']]],
      [
        'the CA decides what a certificate says',
        [
          ['manager/ca/ca.test.ts', "the first manager's identity says node, role and cluster"],
          [join, 'a node joins with the worker token, through any manager, and is listed with its role'],
        ],
      ],
      ['rights by role', [['manager/permissions.test.ts', 'each call is open to whom the manual says']]],
      ['renewal at 50 to 80 % of the life', [['node/certificate-validity.test.ts', 'a certificate is renewed']]],
      ['the root rotates', [['manager/ca/rotation.test.ts', 'the root rotates by cross-signing']]],
      ['a key without certificate, or the same root, is refused', [[objects, 'and refuses what Swarm refuses']]],
      ['external CAs', [['manager/ca/external.test.ts', 'an external CA issues for it']]],
      [
        'locked managers',
        [
          [membership, 'autolock: a restarted manager needs the unlock key'],
          [suites, 'a locked swarm is unlocked with its key only'],
        ],
      ],
      [
        'certificates that expired while hosts were off',
        [
          ['node/cluster-node.test.ts', 'a node whose certificate expired reports it, and rejoins under its old id'],
          ['node/cluster-node.test.ts', 'rejoins by itself once a recovered manager admits it'],
          [join, 'a recovered cluster takes nodes back without a token while it is open for them'],
        ],
      ],
    ],
  },
  {
    name: 'nodes, sessions, heartbeats',
    rows: [
      ['a silent node is down, after 10 s here', [[tracker, 'a node is down 10 s after it was last heard']]],
      [
        'one session a node; refused ones are tried again',
        [
          [sessions, 'a second session of a node ends the first'],
          [agent, 'a manager that refuses for now is asked again'],
        ],
      ],
      ['sessions tell managers', [[agent, 'with its manager gone an agent goes to one that it was told of']]],
      ['assignments are numbered', [[agent, 'a gap in the assignments makes a new session']]],
      ['a new leader makes no task anew', [[sessions, 'a new leader finds the nodes by their reports']]],
      ['availability', [[replicated, 'a drained node is emptied without a delay, and a paused one keeps its tasks']]],
      ['tasks outlive a daemon', [[tasks, 'after a restart of the daemon a running task is adopted']]],
      ['a description that changed is sent', [[agent, 'a description that changed is sent']]],
      ['after a day tasks of a node that is down are orphaned', [[tracker, 'a node that is down for a day']]],
      ['tasks of a node that comes back are stopped there', [[replicated, 'and are stopped where they were']]],
      [
        'statuses travel in batches',
        [
          ['worker/agent/status-reporter.test.ts', 'with those of other tasks while they start'],
          [replicated, 'a thousand replicas appear in a few entries'],
        ],
      ],
    ],
  },
  {
    name: 'tasks and orchestrators',
    rows: [
      ['observed states never go back', [['simulation/cluster/cluster.test.ts', 'under faults, the checks hold']]],
      ['each state has one writer', [[tracker, 'statuses move tasks forward only, of their own node only']]],
      ['a task runs once; its slot stays', [[replicated, 'a task that ends is replaced in its slot']]],
      ['names and labels of containers', [[plan, 'a container is named and labelled for its task']]],
      ['scaling down thins the fullest nodes', [[replicated, 'a service scaled from six to three keeps one on each']]],
      ['global services follow nodes', [[updates, 'a global service has one task on each matching node']]],
      ['replicated jobs', [[updates, 'a replicated job completes as often as asked']]],
      [
        'global jobs run on the nodes of their beginning',
        [[updates, 'a global job does not run on nodes that fit only after']],
      ],
      [
        'jobs take no update config; they restart on failure',
        [
          [services, 'an update config of a job'],
          [updates, 'a failing job task is tried again as its policy says'],
        ],
      ],
      ['restart policies', [[replicated, 'two restart attempts make three tasks, on any leader']]],
      ['no hot loop', [[replicated, 'a bad image is tried once per restart delay']]],
      ['no delay from drained and lost nodes', [[replicated, 'a drained node is emptied without a delay']]],
      ['history', [[replicated, 'with a history limit of five a slot keeps four ended tasks']]],
      [
        'task objects go when their nodes have stopped them',
        [[replicated, 'a removed service goes when its tasks have']],
      ],
      [
        'names and addresses leave before the signal, and come when healthy',
        [
          [state, 'an endpoint is ready only while its task runs'],
          [tasks, 'a task whose successor serves goes on until the others have heard of that'],
        ],
      ],
      ['health', [[tasks, 'an unhealthy container is stopped before its task is reported']]],
      [
        'pulls',
        [
          [controller, 'a tag is asked for again though the image is here'],
          [controller, 'else the task says what the registry said'],
        ],
      ],
      ['new credentials restart nothing', [[updates, 'changes that no task depends on replace no task']]],
      ['changes without a restart', [[updates, 'changes that no task depends on replace no task']]],
      [
        'tasks that no longer fit move',
        [
          [updates, 'a task that no longer meets the constraints of its service moves'],
          [updates, 'a task whose node has less than it had'],
        ],
      ],
    ],
  },
  {
    name: 'updates and rollback',
    rows: [
      ['defaults', [['api/service-spec.test.ts', 'defaults are shown where nothing was said']]],
      ['a newer update interrupts', [[updates, 'a newer update takes over from one under way']]],
      ['what a failure is', [[updates, 'a task that fails within the monitor time pauses the update']]],
      [
        'pause, rollback, continue',
        [
          [updates, 'a failing update with action rollback ends on the spec before'],
          [updates, 'a failing rollback only pauses'],
          [updates, 'an update that goes on in spite of failures ends'],
        ],
      ],
      ['watched after the last slot', [[updates, 'and completes after the monitor time']]],
      ['start-first', [[updates, 'with start-first no slot is ever without a running task']]],
      ['rollback swaps', [[services, 'a rollback swaps them, twice is back again']]],
      ['--force replaces all tasks', [[updates, 'changes that no task depends on replace no task'], LOCKED]],
      ['digests come from the client', [[reach, 'pinned by the client']]],
      ['global services roll, lost nodes are skipped', [[updates, 'a global service is updated node by node']]],
    ],
  },
  {
    name: 'scheduler',
    rows: [
      ['filters and their words', [[scheduler, "a task that fits nowhere says why in docker's words"]]],
      [
        'ranking',
        [
          [scheduler, 'a node where a service failed five times'],
          [scheduler, 'of nodes equal for the service'],
        ],
      ],
      ['batches', [[replicated, 'a thousand replicas appear in a few entries']]],
      ['constraints', [[placement, 'constraints compare values without regard to case']]],
      ['preferences', [[placement, 'two levels of preferences divide in their order']]],
      ['replicas per node', [[scheduler, 'no node gets more replicas than allowed']]],
      ['reservations', [[scheduler, 'reserved resources are taken from a node']]],
      [
        'generic resources',
        [
          [scheduler, 'named generic resources are given by name'],
          [plan, 'generic resources are passed in the environment'],
        ],
      ],
      ['waiting tasks are tried again', [[scheduler, 'and a waiting task gets what another gives back']]],
      [
        'running tasks are never moved for balance',
        [[replicated, 'a node that joins gets none of the tasks that run']],
      ],
      ['platforms', [[scheduler, "a task that fits nowhere says why in docker's words"]]],
      ['host ports', [[scheduler, 'a fixed host port is bound once a node']]],
    ],
  },
  {
    name: 'secrets, configs, templates',
    rows: [
      ['sizes, immutability, use', [[services, 'secrets and configs: sizes, names, immutability, use']]],
      ['only where they are needed', [[sessions, 'secrets reach only nodes that run a task which needs them']]],
      ['files with owner and mode', [[secrets, 'reach their tasks in memory only']]],
      [
        'secret data is never told',
        [
          [services, 'secrets and configs: sizes, names, immutability, use'],
          [objects, 'in order, without secrets, until it is ended'],
        ],
      ],
      ['other secrets make other tasks', [[secrets, 'the replacement runs']]],
      ['templates of a specification', [[templates, "a container's spec is expanded for its task and node"]]],
      ['templates of payloads', [[templates, 'payloads are templates only with their driver']]],
      ['secret drivers', [['daemon/secret-driver.test.ts', 'comes from a plugin of the managers']]],
    ],
  },
  {
    name: 'networks',
    rows: [
      ['subnets from the pool, VNIs from 4096', [[allocator, 'networks get a /24 each from the pool']]],
      ['a network is only where it is needed', [[state, 'a network is sent once it has its addresses']]],
      ['no gossip here: ports 2377 and 4789', [[overlay, 'another data path port and withdrawal work']]],
      [
        'data path addresses',
        [
          ['manager/dispatcher/members.test.ts', 'only a node whose data address can be used'],
          [paths, 'overlays take the data path address'],
        ],
      ],
      ['MTU of the overlay', [[paths, 'and the MTU of the path']]],
      ['virtual addresses, tasks.NAME', [INIT_TO_LEAVE, [overlay, 'on an overlay network containers of three hosts']]],
      ['names in containers', [[local, 'names, aliases and short ids resolve']]],
      ['only ready tasks get traffic', [['overlay/swarm/network-state.test.ts', 'only ready endpoints take traffic']]],
      [
        'published ports answer everywhere, and are chosen from 30000 on',
        [
          [overlay, 'a published port answers on every host'],
          [allocator, 'ports are chosen from 30000 on'],
        ],
      ],
      ['the client address is kept here', [[overlay, 'and the task sees the client']]],
      [
        'host mode',
        [
          [overlay, 'host-mode ports, a restart'],
          [services, 'a mesh port with dnsrr'],
          [operators, 'a port is found for each'],
        ],
      ],
      [
        'attachable, internal and encrypted networks',
        [
          [local, 'internal ones from the outside too'],
          ['integration/attach.test.ts', 'single containers join an attachable network'],
          [overlay, 'an encrypted network is never in plain text on the wire'],
        ],
      ],
      ['networks in use stay', [[objects, 'networks: one mesh, known options, in use, predefined']]],
      ['networks of the host for services', [[suites, 'a service takes the networks that every host has']]],
      [
        'a node that returns has its routes',
        [['overlay/swarm/network-state.test.ts', 'updates build on their version']],
      ],
      ['a full network is named on the task', [[allocator, 'a network with no free address is named on the task']]],
      ['no address is allocated twice', [[allocator, 'no address is allocated twice through scaling']]],
    ],
  },
  {
    name: 'volumes, logs, the rest',
    rows: [
      [
        'a bind source must exist',
        [
          ['engine/files/container-files.test.ts', 'bind source path does not exist'],
          [tasks, 'a task that cannot be prepared is rejected'],
        ],
      ],
      ['volume drivers', [[scheduler, 'a task goes only where its volume driver is']]],
      [
        'cluster volumes (CSI)',
        'there are no cluster volumes: no CSI driver is asked (docs/reference/docker-differences.md)',
      ],
      [
        'logs of services',
        [
          ['manager/logs.test.ts', 'logs come from every node with a task'],
          ['manager/logs.test.ts', 'a followed service brings lines of tasks that come later'],
        ],
      ],
      ['log drivers', [[plan, 'the log driver of the task is that of its container']]],
      ['events', [['node/cluster-events.test.ts', 'a service tells its name and what changed']]],
      ['a task is not restarted by hand', [INIT_TO_LEAVE]],
      [
        'containers outlive the daemon in a swarm, too',
        [['integration/daemon-stop.test.ts', 'run on with live-restore']],
      ],
      [
        'fields for Windows are kept',
        [['api/service-spec.test.ts', 'every field of a full specification is shown again']],
      ],
      [
        'unknown fields are reported',
        [
          ['api/service-spec.test.ts', 'fields that no table knows are named'],
          [bodies, 'fields that nobody here knows are named in a header'],
        ],
      ],
    ],
  },
]
