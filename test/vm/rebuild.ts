// The last steps of `npm run soak -- readme`: all hosts are lost, and the manual's commands rebuild the cluster on a bare one.
import assert from 'node:assert/strict'
import { commandsOf } from '../docs/marks.js'
import { readPage } from '../docs/pages.js'
import { bootHost } from './cloud-hosts.js'
import { HOSTS } from './cloud-network.js'
import type { ReadmeContext, Step } from './readme-context.js'
import { fetchFile } from './shop.js'

/** The host whose address the manual's command has. */
const HOST = HOSTS[0]!

export function rebuildSteps(context: ReadmeContext): Step[] {
  return [
    { name: 'replace all hosts by a bare one', run: () => replaceHosts(context) },
    { name: 'rebuild the cluster', run: () => rebuild(context) },
  ]
}

/** Saves what a rebuild has to bring back in `saved-writes` on the laptop, makes a backup, and boots a host without Shoal. */
async function replaceHosts({ laptop, machines, network, traffic }: ReadmeContext): Promise<void> {
  traffic.stop()
  await laptop.run(
    'shoal exec shop_web.1 busybox cat /uploads/writes >saved-writes 2>/dev/null && test -s saved-writes',
  )
  await laptop.run('shoal backup run')
  for (const machine of machines.splice(0)) await machine.close()
  await bootHost(HOST, network, laptop, machines)
  await machines[0]!.ok('for name in shoal haproxy restic mkfs.btrfs; do ! command -v $name || exit 1; done')
  await laptop.run(`ssh-keygen -R ${HOST.publicAddress}; cp ~/.docker/shoal/backup-keys/main.key .`)
}

/** Runs the commands of the manual's section, and checks the application with its certificate and its data. */
async function rebuild({ laptop }: ReadmeContext): Promise<void> {
  const commands = readPage('docs/manual/recover.md')
    .blocks.filter(({ section }) => section === 'All hosts')
    .flatMap(commandsOf)
  assert.match(commands[0]!.command, new RegExp(`^shoal backup rebuild .* root@${HOST.publicAddress}$`))
  for (const { command } of commands) await laptop.run(command)
  assert.equal(
    await laptop.run(`docker --context swarm node ls --format '{{.Hostname}} {{.Status}}'`),
    `${HOST.name} Ready`,
  )
  assert.equal(await fetchFile(laptop, HOST.publicAddress, '/'), 'Welcome')
  const restored = new Set((await fetchFile(laptop, HOST.publicAddress, '/writes')).split('\n'))
  const saved = (await laptop.run('cat saved-writes', { isQuiet: true })).split('\n')
  assert.deepEqual(
    saved.filter((line) => !restored.has(line)),
    [],
  )
}
