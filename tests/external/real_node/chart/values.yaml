# An image with Python, and one with PostgreSQL.
image: ""
databaseImage: ""
replicas: 2
# "at once": the application does not start. "later": it exits every 20 seconds.
crashes: ""
# "waits": the migration runs until the test lets it finish. "fails": its SQL is wrong.
# "currency": it fails halfway if the event "booking" was noted. "currency-filled" is its correction.
migration: ""
# Give the migration a sidecar.
proxy: false
