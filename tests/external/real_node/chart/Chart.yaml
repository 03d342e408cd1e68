apiVersion: v2
name: app
description: A web application with a PostgreSQL database, a migration, and a CronJob.
version: 1.0.0
