// The commands with which `shoal --help` begins, and what their own help adds.

export interface CommonCommand {
  /** The words after "shoal". */
  readonly name: string
  readonly summary: string
  readonly examples: readonly string[]
  /** A page in docs/manual. */
  readonly guide: string
}

/** In the order in which a new user needs them. */
export const COMMON_COMMANDS: readonly CommonCommand[] = [
  {
    name: 'lab',
    summary: 'Run a test cluster of simulated hosts on this host',
    examples: ['shoal lab up --swarm', 'shoal lab kill w1', 'shoal lab down'],
    guide: 'lab.md',
  },
  {
    name: 'swarm',
    summary: 'Initialize a swarm, or join this host to one',
    examples: ['shoal swarm init --advertise-addr 192.0.2.11', 'shoal swarm join --token SWMTKN-1-... 192.0.2.11:2377'],
    guide: 'cluster.md',
  },
  {
    name: 'service',
    summary: 'Create, scale and update services',
    examples: [
      'shoal service create --name web --publish 8080:80 nginx',
      'shoal service scale web=6',
      'shoal service ps web',
    ],
    guide: 'services.md',
  },
  {
    name: 'swarm create',
    summary: 'Install Shoal on hosts over SSH, and form a swarm',
    examples: ['shoal swarm create root@192.0.2.11'],
    guide: 'install.md',
  },
  {
    name: 'deploy',
    summary: 'Deploy the Compose project in this directory',
    examples: ['shoal deploy --dry-run', 'shoal deploy', 'shoal deploy --rehearse'],
    guide: 'deploy.md',
  },
  {
    name: 'protect',
    summary: 'Add a domain, backups and a standby to the project',
    examples: ['shoal protect --domain web=shop.example.com:80 --backup daily', 'shoal protect --standby'],
    guide: 'deploy.md',
  },
  {
    name: 'compose',
    summary: "Read the project's logs, and run commands in its services",
    examples: ['shoal compose logs --follow web', 'shoal compose run --rm web sh'],
    guide: 'deploy.md',
  },
  {
    name: 'status',
    summary: 'Show what is wrong, and what to do',
    examples: ['shoal status'],
    guide: 'monitoring.md',
  },
  {
    name: 'timeline',
    summary: 'Show what has happened',
    examples: ['shoal timeline --since 12h'],
    guide: 'monitoring.md',
  },
  {
    name: 'dashboard',
    summary: 'Show the swarm in a browser',
    examples: ['shoal dashboard'],
    guide: 'dashboard.md',
  },
  {
    name: 'stack rollback',
    summary: 'Undo the last deploy',
    examples: ['shoal stack rollback shop', 'shoal stack rollback --with-data shop'],
    guide: 'recover.md',
  },
  {
    name: 'volume history',
    summary: 'List the earlier data that can be restored',
    examples: ['shoal volume history ./uploads', 'shoal volume restore --from 4f2a91c7 ./uploads'],
    guide: 'recover.md',
  },
  {
    name: 'node add',
    summary: 'Add hosts to the swarm over SSH',
    examples: ['shoal node add --role manager root@192.0.2.12 root@192.0.2.13'],
    guide: 'deploy.md',
  },
  {
    name: 'check',
    summary: 'Check whether the swarm can run unattended',
    examples: ['shoal check shop'],
    guide: 'overnight.md',
  },
]

/** Returns the last part of a command's help; "" unless it is a common one. `path` begins with "shoal". */
export function examplesText(path: string): string {
  const command = COMMON_COMMANDS.find(({ name }) => `shoal ${name}` === path)
  if (!command) return ''
  return `\nExamples:\n${command.examples.map((line) => `  ${line}\n`).join('')}\nGuide: docs/manual/${command.guide}\n`
}
