import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { GatewayAssignment } from '#proto'
import { isKind, type ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { printable } from '../../common/printable.js'
import { GATEWAY_LABEL, GATEWAY_NAME, isGatewayContainer } from '../../common/rules/gateway.js'
import type { ContainerView, CreateContainerBody, Engine, MountSpec } from '../../engine/index.js'
import { CONFIG_FILE, MASTER_SOCKET, SOCKETS_DIR } from './haproxy-config.js'
import { PROXY_ID, STOP_TIMEOUT_SECONDS } from './options.js'

/** A bridge of the gateway's own. It has IPv6, so that published ports keep the address of IPv6 clients. */
const BRIDGE_NAME = `${GATEWAY_NAME}-bridge`
const CONFIG_DIR = '/etc/haproxy'
/** What a dynamically linked program needs of the host, and OpenSSL's policy. No private key is in these. */
const HOST_PATHS =
  '/usr /bin /lib /lib64 /etc/ld.so.cache /etc/ssl/openssl.cnf /etc/pki/tls/openssl.cnf /etc/crypto-policies'
const PORTS = ['80/tcp', '443/tcp']

/** What the container is made of. */
export interface ProxyContainerSpec {
  readonly program: string
  readonly configDir: string
  readonly socketsDir: string
  readonly assignment: Pick<GatewayAssignment, 'network' | 'address'>
}

/** HAProxy's container: an empty root with the host's programs, without capabilities. */
export class ProxyContainer {
  constructor(
    private readonly engine: Engine,
    private readonly logger: Logger,
  ) {}

  find(): ContainerView | null {
    try {
      const container = this.engine.containers.get(GATEWAY_NAME)
      return isGatewayContainer(container) ? container : null
    } catch (caught) {
      if (isKind(caught, 'notFound')) return null
      throw caught
    }
  }

  /** A container that was disconnected from one of its networks does not count, so that it is replaced. */
  get isRunning(): boolean {
    const container = this.find()
    return isUp(container) && isConnected(container)
  }

  /** Starts the container. A stopped one is reused if it fits, which keeps its log. */
  async start(spec: ProxyContainerSpec): Promise<void> {
    const { containers, networks } = this.engine
    await networks.ensureSwarmNetwork(spec.assignment.network!)
    const body = containerBody(spec, await this.#ensureBridge())
    const digest = hash('sha256', JSON.stringify(body)).slice(0, 16)
    const old = this.find()
    if (old?.config.Labels?.[GATEWAY_LABEL] !== digest || !isConnected(old)) {
      await this.#removeContainer()
      const labelled = { ...body, Labels: { [GATEWAY_LABEL]: digest } }
      await containers.create(labelled, { name: GATEWAY_NAME, onNothing: true, isReplaceable: true })
    }
    await containers.start(GATEWAY_NAME)
  }

  async stop(): Promise<void> {
    if (!isUp(this.find())) return
    await this.engine.containers.stop(GATEWAY_NAME).catch((caught: unknown) => {
      if (!isKind(caught, 'notModified')) throw caught
    })
  }

  /** Removes the container and its bridge. Idempotent. */
  async remove(): Promise<void> {
    await this.#removeContainer()
    const bridge = this.#bridge()
    if (bridge) await this.engine.networks.removeNetwork(bridge)
  }

  /** Resolves when the container does not run. */
  async waitForExit(signal: AbortSignal): Promise<void> {
    await this.engine.containers.wait(GATEWAY_NAME, 'not-running', signal)
  }

  /** The addresses that answer echo requests from the container. @throws if it does not run */
  ping(addresses: readonly string[]): Promise<ReadonlySet<string>> {
    return this.engine.networks.pingFrom(`/proc/${this.find()?.state.pid ?? 0}/ns/net`, addresses)
  }

  /** The end of HAProxy's standard error, as one line. */
  async lastErrors(): Promise<string> {
    const query = { stdout: false, stderr: true, follow: false, sinceMs: null, untilMs: null, tail: 3 }
    let text = ''
    for await (const { data } of this.engine.containers.logs(GATEWAY_NAME, query, new AbortController().signal))
      text += `${Buffer.from(data).toString().trim()} `
    return printable(text.replace(/\(\d+\) : /g, '').trim(), 400)
  }

  async #removeContainer(): Promise<void> {
    await this.stop()
    if (this.find()) await this.engine.containers.remove(GATEWAY_NAME, { force: true, volumes: false, link: false })
  }

  #bridge(): string | undefined {
    return this.engine.networks.networks().find((n) => n.name === BRIDGE_NAME && GATEWAY_LABEL in n.labels)?.id
  }

  async #ensureBridge(): Promise<string> {
    const create = async (ipv6: boolean): Promise<string> => {
      const network = await this.engine.networks.createNetwork({
        name: BRIDGE_NAME,
        driver: 'bridge',
        internal: false,
        attachable: false,
        ipv6,
        ipam: { driver: 'default', options: {}, pools: [] },
        options: {},
        labels: { [GATEWAY_LABEL]: '' },
        configOnly: false,
        configFrom: null,
      })
      return network.id
    }
    return (
      this.#bridge() ??
      create(hasIpv6()).catch((caught: ShoalError) => {
        this.logger.warn("failed to create the gateway's bridge, retrying without IPv6", { error: caught.message })
        return create(false)
      })
    )
  }
}

const isUp = (container: ContainerView | null): boolean => ['running', 'paused'].includes(container?.state.status ?? '')

/** It needs its bridge and the gateway network. */
const isConnected = (container: ContainerView | null): boolean => (container?.endpoints.size ?? 0) >= 2

/** Whether the kernel has IPv6. */
export const hasIpv6 = (): boolean => existsSync('/proc/sys/net/ipv6')

function containerBody(spec: ProxyContainerSpec, bridgeId: string): CreateContainerBody {
  const { program, assignment } = spec
  const bind = (Source: string, Target = Source): MountSpec => ({ Type: 'bind', Source, Target, ReadOnly: true })
  // A program outside of /usr, such as /opt/haproxy/sbin/haproxy, may bring its own libraries.
  const own = program.startsWith('/usr/') ? [] : [dirname(program), join(program, '../../lib')]
  const hostPaths = new Set([...HOST_PATHS.split(' '), ...own].filter((path) => existsSync(path)))
  const networkId = assignment.network!.id
  return {
    Entrypoint: [program, '-W', '-db', '-S', `${SOCKETS_DIR}/${MASTER_SOCKET}`, '-f', CONFIG_FILE],
    WorkingDir: CONFIG_DIR,
    User: `${PROXY_ID}:${PROXY_ID}`,
    // HAProxy then finishes its open requests.
    StopSignal: 'SIGUSR1',
    StopTimeout: STOP_TIMEOUT_SECONDS,
    ExposedPorts: Object.fromEntries(PORTS.map((port) => [port, {}])),
    HostConfig: {
      NetworkMode: bridgeId,
      PortBindings: Object.fromEntries(PORTS.map((port) => [port, [{ HostIp: '', HostPort: port.split('/')[0]! }]])),
      Mounts: [
        ...[...hostPaths].map((path) => bind(path)),
        bind(spec.configDir, CONFIG_DIR),
        { ...bind(spec.socketsDir, SOCKETS_DIR), ReadOnly: false },
      ],
      // A peer that acknowledges nothing is given up after 51 s, instead of 15 minutes. Keepalive covers idle connections.
      Sysctls: { 'net.ipv4.tcp_retries2': '7' },
      ReadonlyRootfs: true,
      CapDrop: ['ALL'],
      // The host's files can be neither relabelled nor mapped.
      SecurityOpt: ['no-new-privileges', 'label=disable'],
      UsernsMode: 'host',
      Init: false,
      RestartPolicy: { Name: 'no' },
      LogConfig: { Type: 'json-file', Config: { 'max-size': '20m', 'max-file': '5' } },
    },
    NetworkingConfig: {
      EndpointsConfig: {
        [bridgeId]: { NetworkID: bridgeId },
        [networkId]: { NetworkID: networkId, IPAMConfig: { IPv4Address: assignment.address } },
      },
    },
  }
}
