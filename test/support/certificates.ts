import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { requireProgram } from './skip.js'

const CA_CONFIG =
  '[ca]\ndefault_ca=c\n[c]\ndatabase=index\nrand_serial=yes\nnew_certs_dir=.\nunique_subject=no\npolicy=p\n[p]\ncommonName=supplied\n'

export interface TestCertificate {
  readonly certFile: string
  readonly keyFile: string
  readonly cert: string
  readonly key: string
}

export interface CertificateOptions {
  /** Such as "DNS:a.test". Without one, the certificate is a CA's. */
  readonly altName?: string
  /** Without one, it is self-signed. */
  readonly issuer?: TestCertificate
  /** A curve, or the argument of `openssl req -newkey`. */
  readonly key?: string
  readonly digest?: string
  /** The begin and end of its validity, in days from now. */
  readonly days?: readonly [number, number]
  /** A line in the syntax of x509v3_config. */
  readonly extension?: string
}

/** Makes certificates with the openssl command, also weak ones. Their files are removed after the test. */
export class TestCertificates {
  readonly dir = mkdtempSync(join(tmpdir(), 'shoal-certificates-'))
  #count = 0

  constructor(t: ExecutionContext) {
    t.teardown(() => rmSync(this.dir, { recursive: true }))
    writeFileSync(join(this.dir, 'index'), '')
    writeFileSync(join(this.dir, 'config'), CA_CONFIG)
  }

  issue(options: CertificateOptions = {}): TestCertificate {
    const { altName, issuer, key = 'P-256', digest = 'sha256', days = [-1, 60], extension = '' } = options
    const name = `n${++this.#count}`
    const [certFile, keyFile] = [join(this.dir, `${name}.crt`), join(this.dir, `${name}.key`)]
    const newKey = /^(P-|secp)/.test(key) ? `ec -pkeyopt ec_paramgen_curve:${key}` : key
    this.#openssl(`req -newkey ${newKey} -nodes -keyout ${keyFile} -out csr -subj /CN=${name}`)
    const role = altName ? `subjectAltName=${altName}` : 'basicConstraints=critical,CA:true'
    writeFileSync(join(this.dir, 'extensions'), `${role}\n${extension}\n`)
    const [from, to] = days.map((n) => new Date(Date.now() + n * 86_400_000).toISOString().replace(/[-:T]|\.\d+/g, ''))
    const signer = issuer ? `-cert ${issuer.certFile} -keyfile ${issuer.keyFile}` : `-selfsign -keyfile ${keyFile}`
    const contents = `-in csr -extfile extensions -md ${digest} -startdate ${from} -enddate ${to}`
    this.#openssl(`ca -batch -notext -config config ${signer} ${contents} -out ${certFile}`)
    return { certFile, keyFile, cert: readFileSync(certFile, 'utf8'), key: readFileSync(keyFile, 'utf8') }
  }

  #openssl(command: string): void {
    execFileSync(requireProgram('openssl'), command.split(' '), { cwd: this.dir, stdio: 'pipe' })
  }
}
