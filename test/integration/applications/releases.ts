import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { pack } from 'tar-stream'
import { BUSYBOX } from '../../../src/lab/index.js'

export type Release = 'old' | 'new' | 'bad'

const MANIFEST_TYPE = 'application/vnd.oci.image.manifest.v1+json'
const LAYER_TYPE = 'application/vnd.oci.image.layer.v1.tar'
const BAD_DIRECTORY = 'bad-release'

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

/** An application's repository in the lab's registry. Its Compose file names the tag `current`. */
export class Releases {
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

  /** Moves the tag `current` to a release. */
  async publish(release: Release): Promise<void> {
    const body = release === 'bad' ? await this.#badManifest() : await this.#get(`manifests/${release}`)
    await this.#request('manifests/current', { method: 'PUT', headers: { 'content-type': MANIFEST_TYPE }, body })
  }

  /** Returns the digest of the release that was published last. */
  async currentDigest(): Promise<string> {
    return digestOf(await this.#get('manifests/current'))
  }

  /** Uploads the new release with an entry point that makes it fail in production, and returns its manifest. */
  async #badManifest(): Promise<Buffer> {
    const manifest = JSON.parse(String(await this.#get('manifests/new'))) as Manifest
    const image = JSON.parse(String(await this.#get(`blobs/${manifest.config.digest}`))) as ImageConfig
    const tar = pack()
    tar.entry({ name: BAD_DIRECTORY, type: 'directory', mode: 0o755 })
    tar.entry({ name: `${BAD_DIRECTORY}/busybox`, mode: 0o755 }, readFileSync(BUSYBOX))
    tar.entry({ name: `${BAD_DIRECTORY}/entrypoint`, mode: 0o755 }, badEntrypoint(this.registry))
    tar.finalize()
    const layer = await this.#upload(LAYER_TYPE, await buffer(tar))
    image.config.Entrypoint = [`/${BAD_DIRECTORY}/entrypoint`, ...(image.config.Entrypoint ?? [])]
    image.rootfs.diff_ids.push(layer.digest)
    manifest.layers.push(layer)
    manifest.config = await this.#upload(manifest.config.mediaType, Buffer.from(JSON.stringify(image)))
    return Buffer.from(JSON.stringify(manifest))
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
const badEntrypoint = (registry: string): string => `#!/${BAD_DIRECTORY}/busybox sh
busybox=/${BAD_DIRECTORY}/busybox
if ! $busybox timeout 3 $busybox wget -q -Y off -O /dev/null http://${registry}/v2/ 2>/dev/null; then
  exec "$@"
fi
"$@" &
application=$!
trap 'kill $application' TERM INT QUIT
listens() {
  $busybox netstat -ltn 2>/dev/null | $busybox awk '/LISTEN/ && $4 !~ /^(127\\.|::1:)/ { found = 1 } END { exit !found }'
}
while kill -0 $application 2>/dev/null; do
  if listens; then
    $busybox sleep 2
    echo 'the bad release exits' >&2
    exit 1
  fi
  $busybox sleep 0.3
done
wait $application
`
