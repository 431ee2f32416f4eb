/** How the error of a task begins that has failed its health check. It is Docker's message, which scripts look for. */
export const UNHEALTHY_ERROR = 'dockerexec: unhealthy container'
