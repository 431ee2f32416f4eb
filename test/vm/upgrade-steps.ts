// The steps that upgrade the README's cluster from the previous release to this build, and roll it back.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { API } from './cloud-hosts.js'
import type { ReadmeContext, Step } from './readme-context.js'
import { packagesVersion } from './readme-packages.js'
import { checkCluster, withoutInterruption } from './shop.js'

/** The packages of both versions are in the directories `previous` and `current`, beside the laptop's home. */
export function upgradeSteps(context: ReadmeContext): Step[] {
  const { laptop } = context
  const change = (flags: string, packages: string) => () =>
    changeVersion(context, `shoal swarm upgrade ${flags}`, packagesVersion(join(laptop.dir, packages)))
  const check = { name: 'check the cluster', run: () => checkCluster(context) }
  return [
    {
      name: "upgrade the laptop's command",
      run: () => laptop.run('npm install --global --prefix ~/.local ../current/shoal-cli-*.tgz'),
    },
    { name: 'upgrade', run: change('--package ../current/shoal_*.deb', 'current') },
    check,
    { name: 'roll back', run: change('--rollback', 'previous') },
    check,
    { name: 'make a backup', run: () => laptop.run('shoal backup run') },
  ]
}

/** Runs an upgrade or a rollback. No request may fail, no container may restart, and edited settings must remain. */
async function changeVersion(context: ReadmeContext, command: string, version: string): Promise<void> {
  const onHosts = (script: string): Promise<string[]> => Promise.all(context.machines.map((m) => m.ok(script)))
  await onHosts(`sed -i 's/"20m"/"21m"/' /etc/shoal/daemon.json`)
  await withoutInterruption(context, () => context.laptop.run(command))
  for (const installed of await onHosts(`dpkg-query -W -f '\${Version} \${db:Status-Status}' shoal`))
    assert.equal(installed, `${version.replace('-', '~')} installed`)
  for (const headers of await onHosts(`${API}/_ping --include`))
    assert.ok(headers.includes(`Shoal/${version} `), headers)
  await onHosts(`grep '"21m"' /etc/shoal/daemon.json`)
}
