// The steps of `npm run soak -- readme`. The commands and their expected output are read from README.md.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { fits } from '../docs/expected-output.js'
import { laptopCommands } from '../docs/laptop-commands.js'
import { applyRaftSettings, bootHosts, lengthenTimeouts } from './cloud-hosts.js'
import { DOMAIN, HOSTS, SERVICES, WEBHOOK_HOST } from './cloud-network.js'
import { hostChangeSteps } from './host-changes.js'
import type { Laptop } from './laptop.js'
import { failHome } from './power-failure.js'
import type { ReadmeContext, Step } from './readme-context.js'
import { buildPackages, copyReleasePackages } from './readme-packages.js'
import { rebuildSteps } from './rebuild.js'
import { CREATE_PROJECT, checkCluster, startTraffic } from './shop.js'
import { upgradeSteps } from './upgrade-steps.js'

/** The flags that make the gateway use the test's CA. */
const ACME_FLAGS = `--acme https://${SERVICES}:14000/dir --acme-ca ~/../acme.crt`
const [FIRST_ADDRESS, ...OTHER_ADDRESSES] = HOSTS.map((host) => host.publicAddress) as [string, ...string[]]

/**
 * Returns all steps in their order. With `previous`, the checkout of an earlier release, they follow its README with
 * its packages, and end with an upgrade and a rollback. Otherwise they end with changes to the hosts, a power failure
 * and a rebuild.
 */
export function steps(context: ReadmeContext, previous: string | null): Step[] {
  const { laptop, machines, network } = context
  const build = async (): Promise<void> => {
    buildPackages('.', join(laptop.dir, 'current'))
    if (previous) copyReleasePackages(previous, join(laptop.dir, 'previous'))
  }
  return [
    { name: 'build the packages', run: build },
    { name: 'boot fresh hosts', run: () => bootHosts(network, laptop, machines) },
    { name: 'prepare the laptop and DNS', run: () => prepareLaptop(laptop, previous ? 'previous' : 'current') },
    ...installationSteps(context, previous),
    { name: 'check the cluster', run: () => checkCluster(context) },
    ...(previous
      ? upgradeSteps(context)
      : [
          { name: 'make a backup', run: () => laptop.run('shoal backup run') },
          { name: 'check the dump and the ports', run: () => checkProtection(laptop) },
          ...hostChangeSteps(context),
          { name: 'check the cluster', run: () => checkCluster(context) },
          { name: 'switch off the home', run: () => failHome(context) },
          ...rebuildSteps(context),
        ]),
  ]
}

async function checkProtection(laptop: Laptop): Promise<void> {
  assert.match(await laptop.run('shoal backup dump shop_db | cat'), /^rows$/m)
  assert.match(await laptop.run('shoal check shop || true'), /^ok +no unintended open port/m)
}

async function prepareLaptop(laptop: Laptop, packages: string): Promise<void> {
  await laptop.run(`cp ../${packages}/shoal{-cli-*.tgz,_*.deb} .`)
  await laptop.run(CREATE_PROJECT)
  await laptop.run(`curl -fsS --cacert ../acme.crt -o root.pem https://${SERVICES}:15000/roots/0`)
  await addToDns(laptop, DOMAIN, FIRST_ADDRESS)
  await addToDns(laptop, WEBHOOK_HOST, SERVICES)
}

async function addToDns(laptop: Laptop, host: string, ...addresses: string[]): Promise<void> {
  const record = JSON.stringify({ host, addresses })
  await laptop.run(`curl -fsS -d '${record}' http://${SERVICES}:8055/add-a`)
}

/** The README's commands, with what its text asks for between them. The client starts before hosts are added. */
function installationSteps(context: ReadmeContext, previous: string | null): Step[] {
  const { laptop, machines, network } = context
  const commands = commandSteps(laptop, join(previous ?? '.', 'README.md'))
  const indexOf = (command: string): number => {
    const index = commands.findIndex(({ name }) => name.startsWith(command))
    assert.ok(index >= 0, `the README has no command "${command}" in a block that is marked "check"`)
    return index
  }
  const [create, add] = ['shoal swarm create', 'shoal node add'].map(indexOf)
  const ifEmulated = (step: Step): Step[] => (network.isUml ? [] : [step])
  return [
    ...commands.slice(0, create! + 1),
    ...ifEmulated({ name: 'lengthen the timeouts', run: () => lengthenTimeouts(laptop, machines[0]!) }),
    ...commands.slice(create! + 1, add),
    { name: 'start the client', run: () => startTraffic(context) },
    commands[add!]!,
    ...ifEmulated({ name: 'restart the new managers', run: () => applyRaftSettings(machines.slice(1)) }),
    { name: 'add their addresses to DNS', run: () => addToDns(laptop, DOMAIN, ...OTHER_ADDRESSES) },
    ...commands.slice(add! + 1),
  ]
}

/** A step for each of the laptop's commands in a README. */
function commandSteps(laptop: Laptop, readme: string): Step[] {
  return laptopCommands(readme).map(({ command: name, lines }) => {
    // This project prints further lines, such as those of its build.
    const expected = ['...', ...lines.flatMap((text) => [text, '...'])].join('\n')
    const needsPackages = /^(npm|shoal swarm|shoal node) /.test(name)
    const run = async (): Promise<void> => {
      const flags = name.startsWith('shoal gateway enable') ? ` ${ACME_FLAGS}` : ''
      const output = await laptop.run(`${needsPackages ? '' : 'cd shop; '}${name}${flags}`)
      assert.ok(fits(expected, output), `the README shows other output:\n${expected}`)
    }
    return { name, run }
  })
}
