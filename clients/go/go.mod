module outbox.invalid/clients/go

go 1.27
