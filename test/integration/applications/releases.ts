import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { pack } from 'tar-stream'
import type { TaskJson } from '../../../src/common/api/task.js'
import { BUSYBOX } from '../../../src/lab/index.js'
import { call } from '../support.js'
import type { Application } from './application.js'
import type { Checkout } from './checkout.js'
import { SOURCE_CHANGES } from './source-changes.js'

export type Release = 'old' | 'new' | 'bad'

const MANIFEST_TYPE = 'application/vnd.oci.image.manifest.v1+json'
const LAYER_TYPE = 'application/vnd.oci.image.layer.v1.tar'
const BUSYBOX_PATH = '/usr/local/bin/busybox'
const ENTRYPOINT = '/usr/local/bin/changed-release'

/** What is changed in a release's image. */
export interface ImageChange {
  /** A shell script that runs in place of the entry point, which it gets as its arguments. */
  readonly script?: string
  /** Whether the image gets /opt/app/bin/psql. */
  readonly hasPsql?: boolean
  /** The relative path of a file that the image loses. */
  readonly removed?: string
}

interface Descriptor {
  readonly mediaType: string
  readonly digest: string
  readonly size: number
}

interface Manifest {
  config: Descriptor
  readonly layers: Descriptor[]
}

interface ImageConfig {
  readonly config: { Entrypoint?: string[] }
  readonly rootfs: { readonly diff_ids: string[] }
}

const digestOf = (bytes: Buffer): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`

/** The releases of an application. */
export interface Releases {
  /** Makes a release the one that the next deploy takes. Only an image in the registry can have a change, or another tag. */
  publish(release: Release, change?: ImageChange, tag?: string): Promise<void>
  /** Whether the stack runs the release that was published last, and no other. */
  isDeployed(checkout: Checkout): Promise<boolean>
}

/** The releases of an application that is built from its checkout, where the file `release` names the present one. */
export class SourceReleases implements Releases {
  readonly #path: string

  constructor(
    private readonly directory: string,
    private readonly application: Application,
  ) {
    this.#path = join(directory, 'release')
    cpSync(BUSYBOX, join(directory, 'busybox'), { dereference: true })
  }

  async publish(release: Release): Promise<void> {
    writeFileSync(this.#path, release)
    SOURCE_CHANGES[this.application.name]?.(this.directory, release)
  }

  async isDeployed(checkout: Checkout): Promise<boolean> {
    const { name, service } = this.application
    const { stdout } = await checkout.run(['exec', `${name}_${service}.1`, 'cat', 'release'])
    return stdout === readFileSync(this.#path, 'utf8')
  }
}

/** An application's repository in the lab's registry. Its Compose file names the tag `current`. */
export class RegistryReleases implements Releases {
  /** The image as the Compose file names it. */
  readonly image: string
  readonly #url: string

  constructor(
    private readonly registry: string,
    application: string,
  ) {
    this.image = `${registry}/${application}:current`
    this.#url = `http://${registry}/v2/${application}/`
  }

  /** Moves a tag to a release, or to that release with a change. */
  async publish(release: Release, change?: ImageChange, tag = 'current'): Promise<void> {
    if (release === 'bad') return this.publish('new', { script: exitInProduction(this.registry) })
    const plain = await this.#get(`manifests/${release}`)
    const body = change ? await this.#changed(JSON.parse(String(plain)) as Manifest, change) : plain
    await this.#request(`manifests/${tag}`, { method: 'PUT', headers: { 'content-type': MANIFEST_TYPE }, body })
  }

  async isDeployed({ host }: Checkout): Promise<boolean> {
    const images = (await call<TaskJson[]>(host.socket, 'GET', '/tasks'))
      .filter(({ DesiredState }) => DesiredState === 'running')
      .map(({ Spec }) => Spec.ContainerSpec?.Image ?? '')
      .filter((image) => image.startsWith(this.image))
    const digest = digestOf(await this.#get('manifests/current'))
    return images.length > 0 && images.every((image) => image.endsWith(`@${digest}`))
  }

  /** Uploads an image with busybox and a change, and returns its manifest. */
  async #changed(manifest: Manifest, { script, hasPsql, removed }: ImageChange): Promise<Buffer> {
    const image = JSON.parse(String(await this.#get(`blobs/${manifest.config.digest}`))) as ImageConfig
    const tar = pack()
    tar.entry({ name: BUSYBOX_PATH.slice(1), mode: 0o755 }, readFileSync(BUSYBOX))
    if (script) tar.entry({ name: ENTRYPOINT.slice(1), mode: 0o755 }, `#!${BUSYBOX_PATH} sh\n${script}\n`)
    if (removed) tar.entry({ name: join(dirname(removed), `.wh.${basename(removed)}`) }, '')
    tar.finalize()
    const layers = [
      ...(hasPsql ? [await this.#postgresLayer()] : []),
      await this.#upload(LAYER_TYPE, await buffer(tar)),
    ]
    if (script) image.config.Entrypoint = [ENTRYPOINT, ...(image.config.Entrypoint ?? [])]
    image.rootfs.diff_ids.push(...layers.map(({ digest }) => digest))
    manifest.layers.push(...layers)
    manifest.config = await this.#upload(manifest.config.mediaType, Buffer.from(JSON.stringify(image)))
    return Buffer.from(JSON.stringify(manifest))
  }

  /** Adds the layer with PostgreSQL's programs to this repository. */
  async #postgresLayer(): Promise<Descriptor> {
    const layer = (JSON.parse(String(await this.#get('../postgres/manifests/17'))) as Manifest).layers[1]!
    await this.#request(`blobs/uploads/?mount=${layer.digest}&from=postgres`, { method: 'POST' })
    return layer
  }

  async #upload(mediaType: string, body: Buffer): Promise<Descriptor> {
    const { headers } = await this.#request('blobs/uploads/', { method: 'POST' })
    const url = new URL(headers.get('location')!, this.#url)
    url.searchParams.set('digest', digestOf(body))
    await this.#request(url.href, { method: 'PUT', body })
    return { mediaType, digest: digestOf(body), size: body.length }
  }

  async #get(path: string): Promise<Buffer> {
    return Buffer.from(await (await this.#request(path, { headers: { accept: MANIFEST_TYPE } })).arrayBuffer())
  }

  async #request(path: string, init: RequestInit): Promise<Response> {
    const response = await fetch(new URL(path, this.#url), init)
    assert.ok(response.ok, `the registry answers ${response.status} for ${path}`)
    return response
  }
}

/**
 * A script that runs the application, and exits 2 s after that listens on an address other than loopback. By then the
 * application has migrated its data. A sealed copy cannot reach the registry, and there the application runs as usual.
 */
const exitInProduction = (registry: string): string => `
if ! busybox timeout 3 busybox wget -q -Y off -O /dev/null http://${registry}/v2/ 2>/dev/null; then
  exec "$@"
fi
"$@" &
application=$!
trap 'kill $application' TERM INT QUIT
listens() {
  busybox netstat -ltn 2>/dev/null | busybox awk '/LISTEN/ && $4 !~ /^(127\\.|::1:)/ { found = 1 } END { exit !found }'
}
while kill -0 $application 2>/dev/null; do
  if listens; then
    busybox sleep 2
    echo 'the bad release exits' >&2
    exit 1
  fi
  busybox sleep 0.3
done
wait $application
`
