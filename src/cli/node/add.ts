import type { Api } from '../api.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { NOTICE_DELAY_MS } from '../polling.js'
import { checkPackage, installScript, quoted, ROOT, runScript, sshCommand } from './ssh.js'

interface Flags {
  role: string
  package?: string
  advertiseAddr?: string
  sshOption?: string[]
  manager?: string
}

interface Info {
  Swarm: { NodeID: string; NodeAddr: string; RemoteManagers: { NodeID: string; Addr: string }[] | null }
}
interface NodeJson {
  ID: string
  Description: { Hostname: string }
  Status: { State: string }
}

const POLL_MS = 200
const READY_TIMEOUT_MS = 60_000
const CHECK_INSTALLED = `command -v shoald >/dev/null && echo there || echo missing`

export function registerAdd(parent: Command, cli: Cli): void {
  parent
    .command('add')
    .description('Install Shoal on hosts over ssh if needed, and join them to this swarm')
    .argument('<user@host...>')
    .option('--role <role>', 'worker or manager', 'worker')
    .option('--package <file>', 'package of Shoal for hosts without it: .deb, or .tar.gz with install.sh')
    .option('--manager <address>', 'address at which the hosts reach this manager')
    .option('--advertise-addr <address>', 'address or interface that the new node advertises')
    .option('--ssh-option <option>', "option for ssh's -o (repeatable)", collect)
    .action(async (hosts: string[], f: Flags) => {
      if (!['worker', 'manager'].includes(f.role)) throw new Exit(1, `invalid role "${f.role}": use worker or manager`)
      if (f.package !== undefined) checkPackage(f.package)
      if (f.advertiseAddr !== undefined && hosts.length > 1)
        throw new Exit(1, '--advertise-addr applies to one node: add the hosts one at a time')
      const api = await cli.api()
      const failures: string[] = []
      for (const host of hosts)
        try {
          cli.out(`${host}: ${await add(api, cli, host, f)}\n`)
        } catch (e) {
          failures.push(`${host}: ${(e as Error).message}`)
        }
      if (failures.length > 0) throw new Exit(1, failures.join('\n'))
    })
}

async function add(api: Api, cli: Cli, host: string, f: Flags): Promise<string> {
  const ssh = (script: string, input?: string): Promise<string> =>
    runScript(sshCommand(host, f.sshOption ?? [], script), input)
  const found = await ssh(CHECK_INSTALLED)
  if (/^missing/m.test(found)) {
    if (f.package === undefined)
      throw new Error(
        'Shoal is not installed: specify a package with --package FILE (docs/manual/install.md), or install it there first',
      )
    cli.out(`${host}: installing ${f.package}\n`)
    await ssh(installScript(f.package), f.package)
  }
  const { JoinTokens } = await api.get<{ JoinTokens: { Worker: string; Manager: string } }>('/swarm')
  const token = f.role === 'manager' ? JoinTokens.Manager : JoinTokens.Worker
  const { Swarm } = await api.get<Info>('/info')
  const own = Swarm.RemoteManagers?.find((r) => r.NodeID === Swarm.NodeID)?.Addr ?? `${Swarm.NodeAddr}:2377`
  const address = f.advertiseAddr === undefined ? '' : ` --advertise-addr ${quoted(f.advertiseAddr)}`
  const joined = await ssh(`${ROOT}
$as_root shoal swarm join${address} --token ${quoted(token)} ${quoted(f.manager ?? own)} >&2 || exit 1
$as_root shoal info --format '{{.Swarm.NodeID}}'`)
  const id = joined.trim().split('\n').at(-1) ?? ''
  const deadline = performance.now() + READY_TIMEOUT_MS
  for (let attempt = 1; ; attempt++) {
    const node = (await api.get<NodeJson[]>('/nodes')).find((n) => n.ID === id)
    if (node?.Status.State === 'ready') return `${node.Description.Hostname} is a ${f.role} of this swarm (${id})`
    if (performance.now() > deadline) throw new Error(`joined as node ${id}, which is not ready yet; see shoal node ls`)
    if (attempt === NOTICE_DELAY_MS / POLL_MS) cli.err(`${host}: waiting for node ${id} to become ready\n`)
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
}
