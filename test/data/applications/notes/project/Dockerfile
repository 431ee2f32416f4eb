# The soak adds the files busybox and release to this directory.
FROM scratch
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
WORKDIR /app
COPY . .
CMD ["sh", "server.sh"]
