/** The fields of the header X-Registry-Auth that identify a user. */
interface Login {
  readonly username?: string | undefined
  readonly auth?: string | undefined
  readonly identitytoken?: string | undefined
  readonly registrytoken?: string | undefined
}

/** Clients that are not logged in send an empty object, or only the registry's address. */
export const hasLogin = (login: Login | null): boolean =>
  Boolean(login?.username || login?.auth || login?.identitytoken || login?.registrytoken)
