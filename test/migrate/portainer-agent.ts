// What Portainer's agent needs of its engine, by its source of October 2024: docker/docker.go, docker/snapshot.go,
// cmd/agent/main.go and filesystem/filesystem.go. The requests go through the mounts of a task that has its spec.
import assert from 'node:assert/strict'
import { until } from '../support/until.js'
import type { LabHost } from './swarm-lab.js'

/** @param volume a volume of each host, whose file has the host's name */
export async function checkPortainerAgents(
  hosts: readonly LabHost[],
  service: string,
  volume: { readonly name: string; readonly file: string },
): Promise<void> {
  const agents = await Promise.all(
    hosts.map(async (host) => {
      const id = await host.ok(`docker ps -q -f label=com.docker.swarm.service.name=${service}`)
      const exec = (command: string) => host.ok(`docker exec ${id} ${command}`)
      const socket = `/proc/${await host.ok(`docker inspect -f {{.State.Pid}} ${id}`)}/root/var/run/docker.sock`
      const get = async (path: string) =>
        JSON.parse(await host.ok(`curl -fsS --unix-socket ${socket} 'http://localhost${path}'`))

      const { Name, Swarm } = await get('/info')
      assert.equal(Name, host.name)
      assert.ok(Swarm.NodeID)
      if (Swarm.ControlAvailable) assert.ok((await get(`/nodes/${Swarm.NodeID}`)).ManagerStatus)
      const lists = ['/version', '/containers/json?all=1', '/images/json', '/volumes', '/networks']
      for (const path of [...lists, ...(Swarm.ControlAvailable ? ['/nodes', '/services'] : [])]) await get(path)
      assert.equal(await exec(`cat /var/lib/docker/volumes/${volume.name}/_data/${volume.file}`), host.name)

      const { Config, NetworkSettings } = await get(`/containers/${await exec('hostname')}/json`)
      assert.equal(Config.Labels['com.docker.swarm.service.name'], service)
      for (const endpoint of Object.values<{ NetworkID: string; IPAddress: string }>(NetworkSettings.Networks)) {
        const { Scope, Ingress } = await get(`/networks/${endpoint.NetworkID}`)
        if (Scope === 'swarm' && !Ingress) return { exec, address: endpoint.IPAddress }
      }
      return assert.fail(`the agent on ${host.name} has no address to advertise`)
    }),
  )
  for (const { exec } of agents)
    await until('the agents find each other', async () => {
      const words = (await exec(`nslookup -type=a tasks.${service}. || true`)).split(/\s+/)
      return agents.every(({ address }) => words.includes(address))
    })
  for (const { address } of agents) assert.equal(await agents[0]!.exec(`wget -qO- http://${address}/`), 'up')
}
